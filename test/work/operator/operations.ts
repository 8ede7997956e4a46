/** The operator's functions of the saga engine, without the audit log and the batches of `createAdmin`. */

import type { WorkSelection } from '../../../src/admin/model.ts'
import { sql } from '../../../src/store/sql/sql.ts'
import type { Store } from '../../../src/store/store.ts'
import { actOnItem, type OperatorRequest } from '../../../src/work/operator/operator-actions.ts'
import { readCalls } from '../../../src/work/rows/call-statements.ts'
import type { WorkState } from '../../../src/work/rows/states.ts'
import { workHandle } from '../../../src/work/start/handle.ts'
import { adminOf } from '../../admin/on-store.ts'

export function sagaOperations(store: Store) {
  const act = (id: string, request: OperatorRequest) =>
    store.transaction((tx) => actOnItem(tx, id, request), { isolation: 'read-committed' })
  return {
    count: async (filter: WorkSelection = {}) => (await adminOf(store).work({ filter }))?.total.value,
    /** Reads the stored state of a saga, and the rows of its journal. */
    get: (id: string) =>
      store.transaction(
        async (tx) => {
          const [row] = await tx.query<{ state: WorkState; reason: string | null; incarnation: unknown }>(
            sql`select state, reason, incarnation from ${store.table('work')} where id = ${id}`,
          )
          if (row === undefined) throw new Error(`there is no saga "${id}"`)
          const incarnation = Number(row.incarnation)
          return { ...row, entries: (await readCalls(tx, [incarnation])).get(incarnation) ?? [] }
        },
        { readOnly: true },
      ),
    retry: (id: string, options?: { from?: string; acceptRepeats?: string[] }) =>
      act(id, { action: 'work.retry', ...options }),
    forceCompensate: (id: string) => act(id, { action: 'work.compensate', acceptRisk: true }),
    cancel: (id: string) => workHandle(store, id).cancel(),
    async purge(given: WorkSelection): Promise<number> {
      const filter = Object.keys(given).length === 0 ? ({ all: true } as const) : given
      return (await adminOf(store).run({ action: 'work.purge', filter }, { actor: 'test' })).ids.length
    },
  }
}
