/** The operator's functions of the saga engine, without the audit log and the batches of `createAdmin`. */

import type { SagaSelection } from '../../../../src/admin/api/model.ts'
import { sql } from '../../../../src/store/sql/sql.ts'
import type { Store } from '../../../../src/store/store.ts'
import { forceCompensate, fork, retrySaga } from '../../../../src/workflows/saga/admin/operator-actions.ts'
import { readCalls } from '../../../../src/workflows/saga/journal/call-statements.ts'
import type { SagaState } from '../../../../src/workflows/saga/journal/rows.ts'
import { requestCancel } from '../../../../src/workflows/saga/journal/signals.ts'
import { adminOf } from '../../../admin/on-store.ts'

export function sagaOperations(store: Store) {
  return {
    count: async (filter: SagaSelection = {}) => (await adminOf(store).sagas({ filter }))?.total.value,
    /** Reads the stored state of a saga, and the rows of its journal. */
    get: (id: string) =>
      store.transaction(
        async (tx) => {
          const [row] = await tx.query<{ state: SagaState; reason: string | null; incarnation: unknown }>(
            sql`select state, reason, incarnation from ${store.table('saga')} where id = ${id}`,
          )
          if (row === undefined) throw new Error(`there is no saga "${id}"`)
          const incarnation = Number(row.incarnation)
          return { ...row, entries: (await readCalls(tx, [incarnation])).get(incarnation) ?? [] }
        },
        { readOnly: true },
      ),
    retry: (id: string) => retrySaga(store, id),
    forceCompensate: (id: string) => forceCompensate(store, id),
    fork: async (id: string, options: { from: string; newId: string }) => fork(store, id, options),
    cancel: (id: string) => store.transaction((tx) => requestCancel(tx, id)),
    async purge(given: SagaSelection): Promise<number> {
      const filter = Object.keys(given).length === 0 ? ({ all: true } as const) : given
      return (await adminOf(store).run({ action: 'sagas.purge', filter }, { actor: 'test' })).ids.length
    },
  }
}
