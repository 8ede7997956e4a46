import type { Store, Transaction } from '../../store/store.ts'
import type { WorkEnd, WorkRow } from '../rows/rows.ts'

/**
 * `holdfast serve` runs each transaction that a client declares as a saga. These hooks are what it needs
 * beyond the options of `hf.saga`.
 */
export interface SagaHooks {
  /** Further stores in which a start of the saga can be requested. */
  readonly otherStores: readonly Store[]
  /**
   * Returns the form of the input that is compared if a start repeats an id. If the forms differ, the start is
   * rejected.
   */
  comparable(input: never): unknown
  /** Returns the saga's output as JSON, for a client in another language. */
  outputJson(output: never): string
  /** Returns the writes that commit with the saga's end, if it has any. A stuck saga has not ended. */
  atEnd(row: WorkRow, end: WorkEnd): ((tx: Transaction) => Promise<void>) | undefined
}
