/**
 * Detects that a statement is waiting for a lock on PostgreSQL. The SQLite version is in `sqlite/`.
 *
 * After it sends a statement, the scheduler must know whether a reply is coming or another task has to run
 * first. A timeout cannot distinguish a blocked statement from a slow one, and would make replays unreliable.
 * So we ask the server over the control connection, with `pg_isolation_test_session_is_blocked`. We repeat
 * that check until the reply arrives or the server reports that another task blocks the statement.
 *
 * Each check costs a round trip, so three rules avoid most checks:
 * - If no other connection appears to hold a lock, the first check comes only after `HIDDEN_MS`.
 * - Otherwise the first check comes when the reply is later than usual (`LockCheckTiming`).
 * - A statement that waits for a transaction is not checked again until a lock may have been released.
 *
 * PostgreSQL releases locks before it replies to COMMIT, so a check after that reply is never out of date.
 * Errors are different: see `failed`.
 */
import type { RawClient } from './intercept-pg.ts'
import { LockWatch, type Pace } from './lock-watch.ts'
import type { Op, Task } from './task.ts'
import { realNow, turn } from './virtual.ts'
import { deadlockError, settledWithin, unanswered, type Waits } from './waits.ts'

export interface PgWaitsParts {
  readonly control: RawClient
  readonly stallMs: number
  /** For each blocked statement, the time from sending it to detecting that it is blocked. */
  readonly blockedAfterMs: number[]
  /** Shared by the schedules of one exploration. */
  readonly pace: Pace
}

/**
 * The delay before checking a statement that should not be blocked. An SQL function may have taken a lock.
 */
const HIDDEN_MS = 50

export class PgWaits implements Waits {
  readonly #parts: PgWaitsParts
  readonly #locks: LockWatch

  constructor(parts: PgWaitsParts) {
    this.#parts = parts
    this.#locks = new LockWatch(parts.control)
  }

  rollBackLeft(): Promise<void> {
    return this.#locks.rollBackLeft()
  }

  sent(task: Task, op: Op): void {
    this.#locks.sent(task.name, op)
  }

  /**
   * Waits until the connection is ready or closed. The server sends an error before it releases the locks of
   * the failed transaction. Checking other statements during that gap would make replays unreliable.
   */
  async failed({ client }: Op): Promise<void> {
    const began = realNow()
    while (client?.readyForQuery === false && client._ended !== true && client._ending !== true) {
      if (realNow() - began > this.#parts.stallMs) return
      await turn()
    }
  }

  answered(op: Op): void {
    this.#locks.answered(op)
  }

  async untilAnsweredOrBlocked(op: Op, sentAt: number): Promise<readonly string[] | undefined> {
    const { stallMs, pace } = this.#parts
    const { processID } = op.client ?? {}
    const again = sentAt === 0
    if (again && op.answer === undefined && this.#locks.stillWaits(op)) return op.step?.waitedFor ?? []
    const began = realNow()
    const hidden = processID == null || !(again || pace.hidden || this.#locks.mayWait(op))
    if (hidden) {
      if (await settledWithin(op, processID == null ? stallMs : Math.min(HIDDEN_MS, stallMs)))
        return undefined
      if (processID == null) throw unanswered(op, stallMs)
    }
    const lookAfterMs = hidden || again ? 0 : pace.lookAfterMs(op.text)
    for (;;) {
      if (op.answer !== undefined) {
        if (!again) pace.answered(op.text, realNow() - sentAt)
        return undefined
      }
      if (realNow() - began > stallMs) throw unanswered(op, stallMs)
      // A lock check costs server time, so first wait briefly for the reply.
      if (realNow() - began < lookAfterMs) await turn()
      else {
        const blockers = await this.#locks.blockers(op, processID)
        if (blockers === undefined || op.answer !== undefined) continue
        if (!again) {
          pace.blocked(op.text, hidden)
          this.#parts.blockedAfterMs.push(realNow() - sentAt)
        }
        return blockers
      }
    }
  }

  async breakDeadlock(op: Op): Promise<void> {
    await this.cancel([op])
    if (!(await settledWithin(op, this.#parts.stallMs))) throw unanswered(op, this.#parts.stallMs)
    if (op.answer !== undefined && 'error' in op.answer) {
      op.answer = { error: deadlockError('deadlock detected', op.answer.error) }
    }
  }

  async cancel(ops: readonly Op[]): Promise<void> {
    for (const { client } of ops) {
      if (client?.processID == null) continue
      await this.#parts.control.query('select pg_catalog.pg_cancel_backend($1)', [client.processID])
    }
  }
}
