import { HoldfastError } from '../../core/errors.ts'
import { type LockWaitDetector, noReplyError, settledWithin } from '../backend.ts'
import type { Op, Step, Task } from '../task.ts'
import { realNow } from '../virtual-globals.ts'
import { BUSY, type TaskWorker } from './task-worker.ts'

interface SqliteWaitsParts {
  readonly names: readonly string[]
  readonly workers: readonly TaskWorker[]
  readonly stallMs: number
  readonly blockedAfterMs: number[]
}

/**
 * Detects lock waits on SQLite. A statement that finds the file locked counts as blocked, and is retried
 * after a transaction has ended. No polling is needed, because SQLite returns SQLITE_BUSY immediately.
 */
export class SqliteWaits implements LockWaitDetector {
  readonly #parts: SqliteWaitsParts
  readonly #taskOf = new Map<Op, Task>()
  /** Incremented whenever a statement may have released a lock. */
  #releases = 0
  /** The value of `#releases` when each statement was blocked. A retry is useless until it changes. */
  readonly #busyAt = new WeakMap<Op, number>()

  constructor(parts: SqliteWaitsParts) {
    this.#parts = parts
  }

  sent(task: Task, op: Op): void {
    this.#taskOf.set(op, task)
  }

  async failed(): Promise<void> {}

  answered(op: Op): void {
    const task = this.#taskOf.get(op)
    this.#taskOf.delete(op)
    if (task === undefined || op.kind !== 'statement' || !this.#workerOf(task).mayHaveReleasedLock) return
    this.#releases += 1
    for (const worker of this.#parts.workers) worker.refused = false
  }

  async untilAnsweredOrBlocked(op: Op, sentAt: number): Promise<readonly string[] | undefined> {
    if (op.answer === undefined && sentAt === 0) {
      if (this.#busyAt.get(op) === this.#releases) return op.step?.waitedFor ?? []
      op.settled = op.send(op.step as Step).then(
        (value) => {
          op.answer = { value }
        },
        (error: unknown) => {
          op.answer = { error }
        },
      )
    }
    const { names, workers, stallMs } = this.#parts
    if (!(await settledWithin(op, stallMs))) throw noReplyError(op, stallMs)
    if (op.answer === undefined || !('value' in op.answer) || op.answer.value !== BUSY) return undefined
    delete op.answer
    this.#busyAt.set(op, this.#releases)
    const task = this.#taskOf.get(op)
    const others = (holds: (worker: TaskWorker) => boolean): string[] =>
      names.filter((name, index) => name !== task?.name && holds(workers[index] as TaskWorker))
    const inTransaction = others((worker) => worker.inTransaction)
    const holders = inTransaction.length > 0 ? inTransaction : others((worker) => worker.running)
    if (holders.length === 0) {
      throw new HoldfastError('RACE_UNCONTROLLED_AWAIT', {
        reason: `"${op.text}" found the database file locked, but no other task holds the lock. Possible holders are a second connection of this task, another process, or an unfinished read (libsql keeps its read lock after get() unless the journal mode is WAL)`,
      })
    }
    if (sentAt > 0) this.#parts.blockedAfterMs.push(realNow() - sentAt)
    return holders
  }

  /** Simulates the expiry of the busy timeout: the blocked statement fails with SQLITE_BUSY. */
  async breakDeadlock(op: Op): Promise<void> {
    const task = this.#taskOf.get(op)
    if (task !== undefined) this.#workerOf(task).deadlocked = true
    op.answer = {
      error: Object.assign(new Error('database is locked'), { code: 'SQLITE_BUSY', deadlock: true }),
    }
  }

  /** Does nothing, because rejecting an operation already wakes the thread that waits for it. */
  async cancel(): Promise<void> {}

  #workerOf(task: Task): TaskWorker {
    return this.#parts.workers[task.index] as TaskWorker
  }
}
