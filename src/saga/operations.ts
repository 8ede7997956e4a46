import { checkArguments, isName } from '../core/arguments.ts'
import { isStore } from '../store/arguments.ts'
import { sql } from '../store/sql.ts'
import type { Store } from '../store/store.ts'
import { forceUndo, fork, retrySaga, skipStep } from './operator-actions.ts'
import {
  checkSagaFilter,
  countSagas,
  filterSql,
  listSagas,
  readFigures,
  type SagaCounts,
  type SagaDetails,
  type SagaFilter,
  type SagaInfo,
  showSaga,
} from './queries.ts'
import { type EndedSaga, isUnasked, purgeEnded, removeSagas } from './retention.ts'
import { SAGA_ID_LENGTH_MAX } from './rows.ts'
import { requestCancel } from './signals.ts'

export type { SagaCounts, SagaDetails, SagaFilter, SagaInfo }

/** For operators: reads sagas, and makes the decisions that a saga cannot make itself. */
export interface SagaOperations {
  list(filter?: SagaFilter, options?: { limit?: number }): Promise<SagaInfo[]>
  count(filter?: SagaFilter): Promise<number>
  show(id: string): Promise<SagaDetails>
  figures(): Promise<SagaCounts>
  /** A stuck saga retries the call on which it is stuck. Attempts are counted from 0. */
  retry(id: string): Promise<void>
  /** A stuck saga continues as if the call on which it is stuck had succeeded, with `result` if that is a step. */
  skipStep(id: string, options?: { result?: unknown }): Promise<void>
  /** A stuck saga compensates, even if it has passed its pivot. Steps after the pivot have no `undo` and keep their effect. */
  forceUndo(id: string): Promise<void>
  /**
   * Continues a saga that has ended or is stuck as a new one, from the call `from`. The original ends permanently. Calls that were
   * compensated run again.
   */
  fork(id: string, options: { from: string; newId: string }): Promise<void>
  cancel(id: string): Promise<boolean>
  /** Deletes sagas that have ended, with their calls and signals. Returns their number. */
  purge(filter: SagaFilter): Promise<number>
}

/** @throws SAGA_NOT_FOUND, SAGA_STATE of each that changes something: then nothing was changed */
export function sagaOperations(store: Store): SagaOperations {
  checkArguments('sagaOperations', isStore(store))
  /** Asynchronous, so that invalid arguments cause a rejection, like all other errors. */
  const of = <T>(what: string, id: string, work: () => Promise<T>) => asked(`sagas.${what}`, id, work)
  return {
    list: (filter, options) => listSagas(store, filter, options),
    count: (filter) => countSagas(store, filter),
    show: (id) => of('show', id, () => showSaga(store, id)),
    figures: () => readFigures(store),
    retry: (id) => of('retry', id, () => retrySaga(store, id)),
    skipStep: (id, options) => of('skipStep', id, () => skipStep(store, id, options)),
    forceUndo: (id) => of('forceUndo', id, () => forceUndo(store, id)),
    fork: (id, options) => of('fork', id, () => fork(store, id, options)),
    cancel: (id) => of('cancel', id, () => store.transaction((tx) => requestCancel(tx, id))),
    async purge(filter) {
      checkSagaFilter(filter)
      if (filter.ids === undefined && filter.state === undefined) {
        return purgeEnded(store, {
          olderThanMs: filter.olderThanMs ?? 0,
          ...(filter.name !== undefined && { names: [filter.name] }),
        })
      }
      let removed = 0
      for (;;) {
        const count = await store.transaction(async (tx) => {
          const rows = await tx.query<EndedSaga>(
            sql`select id, incarnation from ${store.table('saga')} as ended where ended_at_ms is not null and ${isUnasked(store)} and ${filterSql(store, filter)} limit 1000`,
          )
          await removeSagas(tx, rows)
          return rows.length
        })
        removed += count
        if (count < 1_000) return removed
      }
    },
  }
}

async function asked<T>(subject: string, id: string, work: () => Promise<T>): Promise<T> {
  checkArguments(subject, isName('id', id, SAGA_ID_LENGTH_MAX))
  return work()
}
