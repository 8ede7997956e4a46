import type { Op, Task } from './task.ts'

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
   * @throws RACE_UNCONTROLLED_AWAIT if neither happens within `stallTimeoutMs`
   */
  untilAnsweredOrBlocked(op: Op, sentAt: number): Promise<readonly string[] | undefined>
  /** Fails a blocked statement with the database's deadlock error. Resolves once `op.answer` is set. */
  breakDeadlock(op: Op): Promise<void>
  /** Cancels the statements of an aborted schedule. */
  cancel(ops: readonly Op[]): Promise<void>
}

/** Returns an error like the driver's deadlock error, so that retry code recognizes its SQLSTATE. */
export function deadlockError(message: string, cause?: unknown): Error {
  return Object.assign(new Error(message, { cause }), { code: '40P01', severity: 'ERROR', name: 'error' })
}
