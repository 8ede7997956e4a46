/**
 * Lets a caller observe the write locks of all transactions in its async context, including those that the application
 * opens.
 */
import { AsyncVariable } from '../../core/diagnostics/async-variable.ts'
import type { Deadline } from '../engine/deadline.ts'
import type { WriteLock } from '../engine/write-lock.ts'
import type { Store, TransactionOptions } from '../store.ts'

export interface WatchedTransaction {
  readonly store: Store
  readonly options: TransactionOptions
  readonly deadline: Deadline
  readonly writeLock: WriteLock
}

const watchers = new AsyncVariable<(transaction: WatchedTransaction) => void>()

/** Calls `watch` before each attempt of a transaction that `run` begins on a store with a single writer. */
export function watchingLocks<T>(watch: (transaction: WatchedTransaction) => void, run: () => T): T {
  return watchers.run(watch, run)
}

export function showToWatcher(transaction: WatchedTransaction): void {
  watchers.get()?.(transaction)
}
