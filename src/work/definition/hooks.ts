import type { Store, Transaction } from '../../store/store.ts'
import type { WorkEnd, WorkRow } from '../rows/rows.ts'

/**
 * `holdfast serve` runs each transaction that a client declares as a saga. These hooks are what it needs
 * beyond the options of `hf.saga`.
 */
export interface SagaHooks {
  /** Additional stores in which clients can insert a request to start the saga. */
  readonly otherStores: readonly Store[]
  /**
   * Normalizes an input for comparison. If a start reuses an id with a different normalized input, it is
   * rejected.
   */
  comparable(input: never): unknown
  /** Returns the saga's output as JSON, for a client in another language. */
  outputJson(output: never): string
  /**
   * Returns a function whose writes commit together with the saga's final state, or undefined if there is
   * nothing to write. `stuck` is not a final state.
   */
  atEnd(row: WorkRow, end: WorkEnd): ((tx: Transaction) => Promise<void>) | undefined
}
