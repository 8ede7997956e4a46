import type { AuditEntry } from '../../../admin/model.ts'
import { printAge } from '../../../core/text/print-age.ts'
import { Outcomes, Results } from '../actions/progress.tsx'
import { Badge, Heading, Panel, Payload, Time } from '../parts/basics.tsx'
import { nameOfFilter } from '../parts/filter-value.tsx'
import { Pager } from '../parts/pager.tsx'
import { Loaded } from '../parts/states.tsx'
import { Table } from '../parts/table.tsx'
import { type Params, pick } from '../route.ts'
import { useRead } from '../use-read.ts'

export function AuditScreen({ params }: { params: Params }) {
  const read = useRead('audit', pick(params, ['after']))
  return (
    <>
      <Heading title="Audit log">What operators have done, in the studio and on the command line.</Heading>
      <Panel title="Actions" hint="Newest first">
        <Loaded read={read}>
          {(page) => (
            <>
              <Table
                rows={page.items}
                idOf={({ id }) => id}
                empty="No actions yet"
                columns={[
                  { title: 'Action', kind: 'id', cell: (entry) => entry.action },
                  {
                    title: 'Applied to',
                    kind: 'text',
                    cell: (entry) => (
                      <details>
                        <summary>
                          <code title={entry.filter}>{describeTarget(entry)}</code>
                        </summary>
                        {entry.value && <Payload content={entry.value} />}
                        <Results {...entry} />
                      </details>
                    ),
                  },
                  {
                    title: 'Result',
                    cell: ({ action, totals, isDone }) => (
                      <>
                        <Outcomes action={action} totals={totals} />
                        {!isDone && <Badge tone="warn">not finished</Badge>}
                      </>
                    ),
                  },
                  { title: 'Operator', cell: ({ actor }) => actor },
                  { title: 'When', kind: 'number', cell: ({ atMs }) => <Time atMs={atMs} /> },
                ]}
              />
              <Pager page={page} noun="action" />
            </>
          )}
        </Loaded>
      </Panel>
    </>
  )
}

/** Names messages and kinds by their labels, and a cause by its error, because ids and hashes mean nothing to an operator. */
function describeTarget({ filter, results }: AuditEntry): string {
  const {
    ids = [],
    error,
    ...others
  } = JSON.parse(filter) as Record<string, unknown> & { ids?: string[]; error?: string }
  const labels = new Map(results.map(({ id, label }) => [id, label]))
  const fields = Object.entries<unknown>({ ...others, ...(error && { cause: error }) }).map(
    ([name, value]) =>
      `${nameOfFilter(name)}: ${value === true ? 'yes' : name === 'olderThanMs' ? printAge(Number(value)) : String(value)}`,
  )
  return [...ids.map((id) => labels.get(id) ?? id), ...fields].join(', ')
}
