import { NOUNS } from '../../../admin/model/kinds.ts'
import type { FailureGroup, Groups } from '../../../admin/model.ts'
import { printAge } from '../../../core/text/print-age.ts'
import { ActionButton } from '../actions/actions.tsx'
import { capitalized } from '../format.ts'
import { ShareBar } from '../parts/charts.tsx'
import { Table } from '../parts/table.tsx'
import { href } from '../route.ts'

const filterOf = ({ kind, name, cause }: FailureGroup) =>
  kind === 'work' ? { name, cause } : { topic: name, cause }

/** Lists failures by their cause, each group with a button that retries it. */
export function FailureGroups({
  groups,
  hasMore,
  only,
}: Omit<Groups<FailureGroup>, 'total'> & { only?: FailureGroup['kind'] }) {
  const rows = groups.filter(({ kind }) => kind === (only ?? kind))
  const hrefOf = (group: FailureGroup) => href(group.kind === 'work' ? 'work' : group.kind, filterOf(group))
  return (
    <div class="groups">
      <Table
        rows={rows}
        idOf={hrefOf}
        hrefOf={hrefOf}
        empty="No failures"
        columns={[
          {
            title: 'Cause',
            kind: 'text',
            hint: 'The innermost error of the newest item',
            cell: ({ reason }) => capitalized(reason),
          },
          {
            title: 'In',
            cell: ({ type, name }) => `${type ?? 'topic'} ${name}`,
          },
          { title: 'Count', kind: 'number', cell: ({ count }) => <ShareBar count={count} among={rows} /> },
          { title: 'Oldest', kind: 'number', cell: ({ oldestAgeMs }) => printAge(oldestAgeMs) },
          {
            title: 'Action',
            kind: 'action',
            cell: (group) => (
              <ActionButton
                action={`${group.kind}.retry`}
                filter={filterOf(group)}
                shown={group.count}
                noun={group.type === null ? undefined : NOUNS[group.type]}
              >
                Retry all
              </ActionButton>
            ),
          },
        ]}
      />
      {hasMore && <p class="note">More groups are not shown.</p>}
    </div>
  )
}
