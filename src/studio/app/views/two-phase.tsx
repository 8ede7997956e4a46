import { printAge } from '../../../core/text/print-age.ts'
import { ActionButton } from '../actions/actions.tsx'
import { capitalized } from '../format.ts'
import { Badge, Heading, Panel } from '../parts/basics.tsx'
import { Loaded } from '../parts/states.tsx'
import { Table } from '../parts/table.tsx'
import { useRead } from '../use-read.ts'

export function TwoPhaseScreen() {
  const read = useRead('twoPhase')
  return (
    <>
      <Heading title="Two-phase">
        Transactions across several databases. A prepared transaction keeps its row locks until it is
        finished.
      </Heading>
      <Loaded read={read}>
        {({ transactions, unreachable, canRecover }) => (
          <>
            {unreachable.length > 0 && (
              <p class="notice bad">Could not reach {unreachable.join(', ')}. The list may be incomplete.</p>
            )}
            {!canRecover && (
              <div class="notice plain">
                <p>
                  The studio sees only this database. To recover transactions, pass the{' '}
                  <code>participants</code> option, or run <code>holdfast studio NAME=postgres://…</code>
                </p>
              </div>
            )}
            <Panel
              title="Unfinished transactions"
              hint="Oldest first"
              tools={
                canRecover &&
                transactions.length > 0 && (
                  <ActionButton action="two-phase.recover" filter={{ all: true }}>
                    Recover all
                  </ActionButton>
                )
              }
            >
              <Table
                rows={transactions}
                idOf={({ id }) => id}
                empty="No unfinished transactions"
                columns={[
                  { title: 'Id', kind: 'id', cell: ({ id }) => id },
                  { title: 'Reason', kind: 'text', cell: ({ why }) => capitalized(why) },
                  {
                    title: 'Decision',
                    cell: ({ decision }) => (
                      <Badge tone={decision ? 'warn' : 'bad'}>{capitalized(decision ?? 'in doubt')}</Badge>
                    ),
                  },
                  { title: 'Holds locks in', cell: ({ preparedAt }) => preparedAt.join(', ') || '–' },
                  { title: 'Age', kind: 'number', cell: ({ ageMs }) => printAge(ageMs) },
                  {
                    title: 'Action',
                    kind: 'action',
                    cell: ({ id, decision }) => (
                      <>
                        {canRecover && <ActionButton action="two-phase.recover" filter={{ ids: [id] }} />}{' '}
                        {decision && <ActionButton action="two-phase.forget" filter={{ ids: [id] }} />}
                      </>
                    ),
                  },
                ]}
              />
            </Panel>
          </>
        )}
      </Loaded>
    </>
  )
}
