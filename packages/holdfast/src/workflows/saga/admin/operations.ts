import { checkArguments, isName } from '../../../core/validation/arguments.ts'
import { isStore } from '../../../store/arguments.ts'
import { sql } from '../../../store/sql/sql.ts'
import type { Store } from '../../../store/store.ts'
import { SAGA_ID_LENGTH_MAX } from '../journal/rows.ts'
import { requestCancel } from '../journal/signals.ts'
import { type EndedSaga, isDeletableSaga, purgeEnded, removeSagas } from '../runner/retention.ts'
import { forceCompensate, fork, retrySaga, skipStep } from './operator-actions.ts'
import {
  checkSagaFilter,
  countSagas,
  filterSql,
  listSagas,
  readStats,
  type SagaCounts,
  type SagaDetails,
  type SagaFilter,
  type SagaInfo,
  showSaga,
} from './queries.ts'

export type { SagaCounts, SagaDetails, SagaFilter, SagaInfo }

/** Lets operators inspect sagas and resolve stuck ones. */
export interface SagaOperations {
  list(filter?: SagaFilter, options?: { limit?: number }): Promise<SagaInfo[]>
  count(filter?: SagaFilter): Promise<number>
  get(id: string): Promise<SagaDetails>
  stats(): Promise<SagaCounts>
  /** Resumes a stuck saga and retries the failed call, with its attempt count reset. */
  retry(id: string): Promise<void>
  /** Resumes a stuck saga as if the failed call had succeeded. A skipped step returns `result`. */
  skipStep(id: string, options?: { result?: unknown }): Promise<void>
  /** Makes a stuck saga compensate, even after its pivot. Steps after the pivot keep their effect. */
  forceCompensate(id: string): Promise<void>
  /**
   * Copies an ended or stuck saga to a new saga, which continues at the call `from`. The original ends
   * permanently. Calls that were compensated run again.
   */
  fork(id: string, options: { from: string; newId: string }): Promise<void>
  cancel(id: string): Promise<boolean>
  /** Deletes ended sagas with their calls and signals. Returns the number of deleted sagas. */
  purge(filter: SagaFilter): Promise<number>
}

/** Returns the operator API. A method that throws SAGA_NOT_FOUND or SAGA_STATE has changed nothing. */
export function sagaOperations(store: Store): SagaOperations {
  checkArguments('sagaOperations', isStore(store))
  /** This function is async, so that an invalid id rejects the promise instead of throwing synchronously. */
  async function withValidId<T>(method: string, id: string, work: () => Promise<T>): Promise<T> {
    checkArguments(`sagas.${method}`, isName('id', id, SAGA_ID_LENGTH_MAX))
    return work()
  }
  return {
    list: (filter, options) => listSagas(store, filter, options),
    count: (filter) => countSagas(store, filter),
    get: (id) => withValidId('get', id, () => showSaga(store, id)),
    stats: () => readStats(store),
    retry: (id) => withValidId('retry', id, () => retrySaga(store, id)),
    skipStep: (id, options) => withValidId('skipStep', id, () => skipStep(store, id, options)),
    forceCompensate: (id) => withValidId('forceCompensate', id, () => forceCompensate(store, id)),
    fork: (id, options) => withValidId('fork', id, () => fork(store, id, options)),
    cancel: (id) => withValidId('cancel', id, () => store.transaction((tx) => requestCancel(tx, id))),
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
            sql`select id, incarnation from ${store.table('saga')} as ended where ended_at_ms is not null and ${isDeletableSaga(store)} and ${filterSql(store, filter)} limit 1000`,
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
