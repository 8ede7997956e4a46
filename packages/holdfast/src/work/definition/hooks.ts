import type { Store, Transaction } from '../../store/store.ts'
import type { WorkEnd, WorkRow } from '../rows/rows.ts'

/** What the declared transaction of `holdfast serve` needs beyond the options of `hf.saga`. */
export interface SagaHooks {
  /** Further stores in which a start of the saga can be requested. */
  readonly otherStores: readonly Store[]
  /** Returns the form of the input in which two starts with one id must be equal. */
  comparable(input: never): unknown
  /** Writes the output for a client in another language. */
  outputJson(output: never): string
  /** Returns the writes that commit with the saga's end, if it has any. A stuck saga has not ended. */
  atEnd(row: WorkRow, end: WorkEnd): ((tx: Transaction) => Promise<void>) | undefined
}
