/** The messages and signals between the scheduler and a task's thread. `gate.ts` describes their order. */

import type { SerializedRaceError } from '../serialize-error.ts'
import type { SqliteRedirect } from '../workers/redirect-sqlite.ts'

/** The changes that a remedy makes to one task. */
export interface TaskTreatment {
  /** If set, the whole task runs in one transaction, which starts with this BEGIN statement. */
  readonly whole?: string
  /** If true, every transaction starts with BEGIN IMMEDIATE. */
  readonly immediate: boolean
  /** If true, the task is retried after SQLITE_BUSY or SQLITE_BUSY_SNAPSHOT. */
  readonly again: boolean
}

/** The `workerData` of a task's thread. */
export interface SqliteThreadStart {
  readonly module: string
  readonly race: string
  readonly task: string
  readonly index: number
  readonly rewriter: TaskTreatment
  /** With `--workers`, redirects the race's database file to the copy of this worker process. */
  readonly redirect?: SqliteRedirect | undefined
  /** Shared memory. `signal[0]` is GO, CONTINUE or ABORT, or 0 while the thread must wait. */
  readonly signal: Int32Array
  /** Shared memory with the task's `virtualMs` and `clockMs`. */
  readonly times: Float64Array
}

/** Signals the thread to run the pending statement. */
export const GO = 1
/** Signals the thread to return the statement's result to the task. */
export const CONTINUE = 2
/** Signals that the schedule is aborted. Every statement except ROLLBACK then fails. */
export const ABORT = 3

/** Messages from the scheduler. The thread can receive them only while it is not blocked in a statement. */
export type ToSqliteThread =
  | { readonly kind: 'run'; readonly seed: number; readonly shiftsIds: boolean }
  /** Fires the timer at index `at` of the last `idle` message. */
  | { readonly kind: 'fire'; readonly at: number }
  /** Rolls back the transactions that the task left open. */
  | { readonly kind: 'reset' }

interface TimerReport {
  readonly text: string
  readonly dueMs: number
  readonly again: boolean
}

export type FromSqliteThread =
  | { readonly kind: 'ready' }
  | { readonly kind: 'failed'; readonly error: SerializedRaceError }
  | { readonly kind: 'ask'; readonly text: string; readonly values: readonly unknown[] }
  | {
      readonly kind: 'done'
      readonly rows: readonly unknown[]
      readonly rowCount: number | undefined
      readonly error: SerializedRaceError | undefined
      /** True if the file is locked and SQLite would normally have waited for the lock. */
      readonly busy: boolean
      /** True if a transaction is open on the handle that ran the statement. */
      readonly open: boolean
      /** True if a transaction is open on at least one handle of the task. */
      readonly holds: boolean
    }
  | {
      readonly kind: 'idle'
      readonly timers: readonly TimerReport[]
      /** Set if the task has started something outside the scheduler's control, such as a file watcher. */
      readonly eventSource: SerializedRaceError | undefined
    }
  | { readonly kind: 'ended'; readonly value: unknown }
  | { readonly kind: 'threw'; readonly error: SerializedRaceError }
  | { readonly kind: 'uncontrolled'; readonly error: SerializedRaceError }
  | { readonly kind: 'reset' }

/** True for the retryable errors SQLITE_BUSY and SQLITE_BUSY_SNAPSHOT. */
export function isRefused(error: unknown): boolean {
  const { code, errcode } = error as { code?: unknown; errcode?: unknown }
  return isFileLocked(error) || code === 'SQLITE_BUSY_SNAPSHOT' || errcode === 517
}

/** Returns true for plain SQLITE_BUSY. Excludes SQLITE_BUSY_SNAPSHOT, which waiting cannot fix. */
export function isFileLocked(error: unknown): boolean {
  const { code, errcode } = error as { code?: unknown; errcode?: unknown }
  return code === 'SQLITE_BUSY' || errcode === 5
}
