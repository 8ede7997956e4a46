import { HoldfastError } from 'holdfast/internal'
import type { SnapshotRow, Tables } from './oracle/outcome.ts'
import type { Relations } from './postgres/pg-catalog.ts'
import type { RaceDatabase } from './race.ts'
import type { Op, Task } from './scheduler/task.ts'

/** The rows after a run, with generated ids marked. `value()` marks the ids in a task's result. */
export interface MarkedRows {
  readonly rows: readonly SnapshotRow[]
  value(value: unknown): unknown
}

/** The database on which a race runs. Its driver is intercepted until `end` is called. */
export interface RaceBackend {
  /** The connection for `setup` and `invariant`. Tasks do not use it. */
  readonly db: RaceDatabase
  /** The clock of the database, in milliseconds since 1970. */
  nowMs(): number
  beforeSetup(): Promise<void>
  /** Called after each `setup`, before the tasks start. */
  beforeTasks(tables: Tables): Promise<void>
  /** Called after the serial orders have run. By then the backend knows which sequences the tasks use. */
  serialOrdersRan(): void
  /** Used if the race has no `setup`. The first call saves all rows. Later calls and `end` restore them. */
  restoreRows(): Promise<void>
  /** Finds the tables to compare. Called after the first `setup`. */
  findTables(): Promise<Tables>
  read(tables: Tables): Promise<MarkedRows>
  /**
   * Reads the foreign keys, triggers and defaults of the tables. The search needs them to decide which steps
   * are independent. Returns undefined if statements cannot be analyzed on this database.
   */
  readRelations(): Promise<Relations | undefined>
  /** Creates the lock wait detector for one schedule. */
  waits(blockedAfterMs: number[]): LockWaitDetector
  /** Called after the last step of a schedule, before the rows are read. */
  settle(): Promise<void>
  end(): Promise<void>
}

/** Determines whether a sent statement has finished or is blocked. Each schedule has its own detector. */
export interface LockWaitDetector {
  /** Called just before the statement is sent. */
  sent(task: Task, op: Op): void
  /** Called after an error. Resolves when the database has released the locks of the failed transaction. */
  failed(op: Op): Promise<void>
  /** Called just before the reply is delivered to the task. */
  answered(op: Op): void
  /**
   * Waits until the statement has a reply or is blocked. Returns the blocking tasks, or undefined if
   * `op.answer` is set. Pass 0 as `sentAt` to recheck a blocked statement.
   * @throws RACE_UNCONTROLLED_AWAIT if neither happens within `stallMs`
   */
  untilAnsweredOrBlocked(op: Op, sentAt: number): Promise<readonly string[] | undefined>
  /** Fails a blocked statement with the database's deadlock error. Resolves once `op.answer` is set. */
  breakDeadlock(op: Op): Promise<void>
  /** Cancels the statements of an aborted schedule. */
  cancel(ops: readonly Op[]): Promise<void>
}

/** Waits up to `ms` for the reply, without polling. Returns true if it arrived. */
export function settledWithin(op: Op, ms: number): Promise<boolean> {
  return new Promise((resolve, reject) => {
    const end = (): void => {
      clearTimeout(timer)
      resolve(op.answer !== undefined)
    }
    const timer = setTimeout(end, ms)
    Promise.resolve(op.settled).then(end, reject)
  })
}

/** Returns the error for a statement that timed out although no task was blocking it. */
export function noReplyError(op: Op, ms: number): HoldfastError<'RACE_UNCONTROLLED_AWAIT'> {
  return new HoldfastError('RACE_UNCONTROLLED_AWAIT', {
    reason: `"${op.text}" got no answer within ${ms} ms, and no task blocks it: either it is slow (increase stallMs), or it waits for a session that is not one of the tasks`,
  })
}

/** Returns an error like the driver's deadlock error, so that retry code recognizes its SQLSTATE. */
export function deadlockError(message: string, cause?: unknown): Error {
  return Object.assign(new Error(message, { cause }), { code: '40P01', severity: 'ERROR', name: 'error' })
}
