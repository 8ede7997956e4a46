import { isForward } from '../../../../workflows/saga/journal/states.ts'
import type {
  Groups,
  SagaAction,
  SagaGroup,
  SagaSelection,
  SagaState,
  SagaSummary,
  SagaWait,
} from '../../../api/model.ts'
import { Bulk } from '../actions/bulk.tsx'
import { amount, duration, sum } from '../format.ts'
import { Badge, Heading, Time, type Tone } from '../parts/basics.tsx'
import { ShareBar } from '../parts/charts.tsx'
import { AGES, Chips, FilterChoice, SearchBox } from '../parts/filters.tsx'
import { Loaded } from '../parts/states.tsx'
import { Pager, type Selection, Table } from '../parts/table.tsx'
import { href, type Params, queryOf } from '../route.ts'
import { SEARCH_POLL_MS, useRead } from '../use-read.ts'

const STATES: Record<SagaState, { title: string; tone: Tone; actions: readonly SagaAction[] }> = {
  stuck: { title: 'Stuck', tone: 'bad', actions: ['sagas.retry', 'sagas.skip', 'sagas.compensate'] },
  scheduled: { title: 'Scheduled', tone: 'plain', actions: ['sagas.signal', 'sagas.cancel'] },
  queued: { title: 'Queued', tone: 'plain', actions: ['sagas.signal', 'sagas.cancel'] },
  running: { title: 'Running', tone: 'busy', actions: ['sagas.signal', 'sagas.cancel'] },
  retrying: { title: 'Retrying', tone: 'warn', actions: ['sagas.retry', 'sagas.cancel'] },
  waiting: { title: 'Waiting', tone: 'plain', actions: ['sagas.signal', 'sagas.cancel'] },
  compensating: { title: 'Compensating', tone: 'warn', actions: [] },
  completed: { title: 'Completed', tone: 'good', actions: ['sagas.purge'] },
  failed: { title: 'Failed', tone: 'plain', actions: ['sagas.purge'] },
  cancelled: { title: 'Cancelled', tone: 'plain', actions: ['sagas.purge'] },
}

/** The label of each reason for waiting, most urgent first. */
export const WAITS: Record<SagaWait, string> = {
  retry: 'a retry',
  code: 'matching code',
  reply: 'a reply',
  signal: 'a signal',
  child: 'a child saga',
  timer: 'a timer',
}

type SagaStatusFields = Pick<SagaSummary, 'state'> & Partial<Pick<SagaSummary, 'cause'>>

export function statusOf(saga: SagaStatusFields): { title: string; tone: Tone } {
  const { state, cause } = saga
  if (state === 'failed' && cause) return { title: 'Failed', tone: 'bad' }
  return STATES[state]
}

export function SagasScreen({ params }: { params: Params }) {
  const query = queryOf<SagaSelection>(params, [
    'state',
    'waitsFor',
    'name',
    'key',
    'cause',
    'olderThanMs',
    'search',
  ])
  const sagas = useRead('sagas', query, params.search ? SEARCH_POLL_MS : undefined)
  const groups = useRead('sagaGroups').value?.groups
  const countOf = (state: string) =>
    groups && amount(sum(groups.filter((group) => group.state === state).map(({ count }) => count)))
  return (
    <>
      <Heading title="Sagas and jobs">
        Operations of several steps, and background jobs, newest first. Open one to see its timeline.
      </Heading>
      <div class="tabs">
        <a href={href('sagas')} aria-current={!params.state}>
          All
        </a>
        {Object.entries(STATES).map(([state, { title }]) => (
          <a key={state} href={href('sagas', { state })} aria-current={state === params.state}>
            {title} <span class="muted">{countOf(state)}</span>
          </a>
        ))}
      </div>
      <section class="panel">
        <div class="filters">
          <SearchBox label="Filter by id, reason or input" value={params.search} />
          <FilterChoice name="waitsFor" label="Waits for" options={WAITS} />
          <FilterChoice
            name="name"
            label="Name"
            options={Object.fromEntries(groups?.map(({ name }) => [name, name]) ?? [])}
          />
          <FilterChoice name="olderThanMs" label="Older than" options={AGES} />
          <Chips names={['cause', 'key']} />
        </div>
        <Loaded read={sagas}>
          {(page) => (
            <>
              <Bulk
                noun={nounOf(page.items, params)}
                page={page}
                filter={query.filter}
                actions={actionsFor(page.items)}
              >
                {(selection) => <SagaTable sagas={page.items} selection={selection} />}
              </Bulk>
              <Pager page={page} noun={nounOf(page.items, params)} />
            </>
          )}
        </Loaded>
      </section>
    </>
  )
}

/** Without a name, further pages may have sagas too. */
function nounOf([first]: readonly SagaSummary[], { name }: Params): string {
  return name && first?.isJob ? 'job' : 'saga'
}

function actionsFor(sagas: readonly SagaSummary[]): SagaAction[] {
  const shown = Object.entries(STATES).filter(([state]) => sagas.some((saga) => saga.state === state))
  const maySignal = sagas.some(({ state, waitsFor }) => isForward(state) && waitsFor !== 'reply')
  const retry: SagaAction[] = sagas.some(({ cause }) => cause !== null) ? ['sagas.retry'] : []
  const offered = new Set([...retry, ...shown.flatMap(([, { actions }]) => actions)])
  return [...offered].filter((action) => action !== 'sagas.signal' || maySignal)
}

export function SagaGroups({ groups, hasMore }: Groups<SagaGroup>) {
  const urgency = ({ state }: SagaGroup) => Object.keys(STATES).indexOf(state)
  const hrefOf = ({ name, state }: SagaGroup) => href('sagas', { name, state })
  return (
    <div class="groups">
      <Table
        rows={groups.toSorted((a, b) => urgency(a) - urgency(b))}
        idOf={hrefOf}
        hrefOf={hrefOf}
        empty="No unfinished sagas or jobs"
        columns={[
          { title: 'Name', kind: 'text', cell: ({ name }) => name },
          { title: 'State', cell: (group) => <StatusBadge {...group} /> },
          { title: 'Count', kind: 'number', cell: ({ count }) => <ShareBar count={count} among={groups} /> },
          { title: 'Oldest', kind: 'number', cell: ({ oldestAgeMs }) => duration(oldestAgeMs) },
        ]}
      />
      {hasMore && <p class="note">Further groups exist.</p>}
    </div>
  )
}

export function SagaTable({ sagas, selection }: { sagas: readonly SagaSummary[]; selection?: Selection }) {
  return (
    <Table
      rows={sagas}
      selection={selection}
      idOf={({ id }) => id}
      hrefOf={({ id }) => href('sagas', { id })}
      empty="No sagas or jobs match"
      columns={[
        { title: 'Id', kind: 'id', cell: ({ id }) => id },
        { title: 'Why', kind: 'text', cell: ({ why }) => why },
        { title: 'State', cell: (saga) => <StatusBadge {...saga} /> },
        { title: 'Name', cell: ({ name, isJob }) => `${isJob ? 'job' : 'saga'} ${name}` },
        { title: 'Started', kind: 'number', cell: ({ startedAtMs }) => <Time atMs={startedAtMs} /> },
      ]}
    />
  )
}

function StatusBadge(status: SagaStatusFields) {
  const { title, tone } = statusOf(status)
  return <Badge tone={tone}>{title}</Badge>
}
