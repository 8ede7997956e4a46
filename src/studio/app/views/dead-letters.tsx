import type { ActionName, DeadLetterSummary, DeadLetterViewFilter } from '../../../admin/model.ts'
import { Bulk } from '../actions/bulk.tsx'
import { useSelection } from '../actions/selection.ts'
import { capitalized } from '../format.ts'
import { Badge, Heading, Panel, Time } from '../parts/basics.tsx'
import { AGES, Chips, FilterChoice, KeyLink, MatchNotice, SearchBox } from '../parts/filters.tsx'
import { Pager } from '../parts/pager.tsx'
import { Loaded } from '../parts/states.tsx'
import { type Selection, Table } from '../parts/table.tsx'
import { href, type Params, queryOf } from '../route.ts'
import { pollIntervalOf, useRead } from '../use-read.ts'
import { FailureGroups } from './failures.tsx'

export function DeadLettersScreen({ params }: { params: Params }) {
  const query = queryOf<DeadLetterViewFilter>(params, [
    'cause',
    'topic',
    'source',
    'key',
    'olderThanMs',
    'search',
  ])
  const deadLetters = useRead('deadLetters', query, pollIntervalOf(params))
  const selection = useSelection(query.filter, deadLetters.value?.items)
  const groups = useRead('failures')
  return (
    <>
      <Heading title="Dead letters">
        Messages that failed permanently. They stay here until you retry or purge them.
      </Heading>
      <Panel title="By reason and topic" hint="Choose a group to act on all its messages">
        <Loaded read={groups}>{(value) => <FailureGroups {...value} only="dead-letters" />}</Loaded>
      </Panel>
      <Panel title="Messages" hint="Newest first">
        <div class="filters">
          <SearchBox label="Filter by key, error or payload" value={params.search} />
          <FilterChoice
            name="topic"
            label="Topic"
            options={Object.fromEntries(
              groups.value?.groups.flatMap(({ kind, name }) => (kind === 'work' ? [] : [[name, name]])) ?? [],
            )}
          />
          <FilterChoice name="olderThanMs" label="Older than" options={AGES} />
          <Chips names={['cause', 'source', 'key']} />
        </div>
        <Loaded read={deadLetters}>
          {(page) => (
            <>
              <MatchNotice match={page.match} />
              <Bulk
                page={page}
                filter={query.filter}
                selection={selection}
                actionsFor={deadLetterActions}
                actionsForAll={['dead-letters.retry', 'dead-letters.purge']}
              />
              <DeadLetterTable deadLetters={page.items} selection={selection} />
              <Pager page={page} noun="dead letter" />
            </>
          )}
        </Loaded>
      </Panel>
    </>
  )
}

export function deadLetterActions(deadLetters: readonly DeadLetterSummary[]): ActionName[] {
  const isRequested = deadLetters.every(({ retryRequested }) => retryRequested)
  return isRequested ? ['dead-letters.purge'] : ['dead-letters.retry', 'dead-letters.purge']
}

export function DeadLetterTable({
  deadLetters,
  selection,
}: {
  deadLetters: readonly DeadLetterSummary[]
  selection?: Selection
}) {
  return (
    <Table
      rows={deadLetters}
      selection={selection}
      idOf={({ id }) => id}
      hrefOf={({ id }) => href('dead-letters', { id })}
      empty="No dead letters match"
      columns={[
        { title: 'Key or id', kind: 'id', cell: ({ key, messageId }) => key || messageId },
        {
          title: 'Reason',
          kind: 'text',
          cell: ({ reason, retryRequested }) => (
            <>
              {retryRequested && <Badge tone="busy">Retry requested</Badge>} {capitalized(reason)}
            </>
          ),
        },
        { title: 'Topic', cell: ({ topic }) => topic },
        { title: 'Attempts', kind: 'number', cell: ({ attempts }) => attempts },
        { title: 'Failed', kind: 'number', cell: ({ failedAtMs }) => <Time atMs={failedAtMs} /> },
        {
          title: 'Filter',
          kind: 'action',
          cell: ({ key }) =>
            key && (
              <KeyLink view="dead-letters" name={key}>
                This key
              </KeyLink>
            ),
        },
      ]}
    />
  )
}
