/**
 * Detects that a statement is waiting for a lock on PostgreSQL.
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
 * After an error, however, the reply arrives before the locks are released: see `PgLockWaitDetector.failed`.
 */

import { HoldfastError } from 'holdfast/internal'
import { analyze, type Statement, type StatementKind } from '../../sql/analyze.ts'
import { deadlockError, type LockWaitDetector } from '../scheduler/lock-wait-detector.ts'
import { eventLoopTurn, realNow } from '../scheduler/real-time.ts'
import { type DriverClient, type Op, outsideTask, type Task } from '../scheduler/task.ts'
import type { RawClient } from './intercept-pg.ts'
import { transactionStatus } from './transaction-status.ts'

interface PgLockWaitOptions {
  readonly control: RawClient
  readonly stallTimeoutMs: number
  /** How long it took to detect each lock wait. */
  readonly blockedAfterMs: number[]
  /** Decides when to check for a lock wait. All schedules of one search share this object. */
  readonly timing: LockCheckTiming
  /** True if the tasks run in other processes. An abort does not cancel their statements, as that could crash them. */
  readonly isRemote: boolean
}

/**
 * When to check for a lock wait even though none is expected. An SQL function can acquire locks that are not
 * visible in the statement's text.
 */
const HIDDEN_MS = 50

export class PgLockWaitDetector implements LockWaitDetector {
  readonly #parts: PgLockWaitOptions
  readonly #locks: LockHolders

  constructor(parts: PgLockWaitOptions) {
    this.#parts = parts
    this.#locks = new LockHolders(parts.control)
  }

  rollBackOpenTransactions(): Promise<void> {
    return this.#locks.rollBackOpenTransactions()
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
      if (realNow() - began > this.#parts.stallTimeoutMs) return
      await eventLoopTurn()
    }
  }

  answered(op: Op): void {
    this.#locks.answered(op)
  }

  async untilAnsweredOrBlocked(op: Op, sentAt: number): Promise<readonly string[] | undefined> {
    const { stallTimeoutMs, timing } = this.#parts
    const { processID } = op.client ?? {}
    const again = sentAt === 0
    if (again && op.answer === undefined && this.#locks.stillWaits(op)) return op.step?.waitedFor ?? []
    const began = realNow()
    const hidden = processID == null || !this.#expectsWait(op, again)
    if (hidden) {
      if (await settledWithin(op, processID == null ? stallTimeoutMs : Math.min(HIDDEN_MS, stallTimeoutMs)))
        return undefined
      if (processID == null) throw noReplyError(op, stallTimeoutMs)
    }
    const checkAfterMs = hidden || again ? 0 : timing.checkAfterMs(op.text)
    for (;;) {
      if (op.answer !== undefined) {
        this.#recordAnswered(op, sentAt)
        return undefined
      }
      if (realNow() - began > stallTimeoutMs) throw noReplyError(op, stallTimeoutMs)
      // A lock check costs server time, so first wait briefly for the reply.
      if (realNow() - began < checkAfterMs) {
        await this.#pause(op)
        continue
      }
      const blockers = await this.#locks.blockers(op, processID)
      if (blockers === undefined || op.answer !== undefined) continue
      this.#recordBlocked(op, sentAt, hidden)
      return blockers
    }
  }

  /** Waits briefly for the reply. Busy-waiting is faster, but would take CPU time from tasks in other processes. */
  #pause(op: Op): Promise<unknown> {
    return this.#parts.isRemote ? settledWithin(op, 1) : eventLoopTurn()
  }

  #expectsWait(op: Op, again: boolean): boolean {
    return again || this.#parts.timing.hidden || this.#locks.mayWait(op)
  }

  /** Records how long the reply took. Skips a statement that was blocked earlier, for which `sentAt` is 0. */
  #recordAnswered(op: Op, sentAt: number): void {
    if (sentAt !== 0) this.#parts.timing.answered(op.text, realNow() - sentAt)
  }

  /** Records how long it took to detect the lock wait. Skips a statement that was already known to be blocked. */
  #recordBlocked(op: Op, sentAt: number, hidden: boolean): void {
    if (sentAt === 0) return
    this.#parts.timing.blocked(op.text, hidden)
    this.#parts.blockedAfterMs.push(realNow() - sentAt)
  }

  async breakDeadlock(op: Op): Promise<void> {
    await this.#cancel([op])
    if (!(await settledWithin(op, this.#parts.stallTimeoutMs)))
      throw noReplyError(op, this.#parts.stallTimeoutMs)
    if (op.answer !== undefined && 'error' in op.answer) {
      op.answer = { error: deadlockError('deadlock detected', op.answer.error) }
    }
  }

  async cancel(ops: readonly Op[]): Promise<void> {
    if (!this.#parts.isRemote) await this.#cancel(ops)
  }

  async #cancel(ops: readonly Op[]): Promise<void> {
    for (const { client } of ops) {
      if (client?.processID == null) continue
      await this.#parts.control.query('select pg_catalog.pg_cancel_backend($1)', [client.processID])
    }
  }
}

/** Tracks the typical reply time, so that the server is asked about locks only when a reply is late. */
export class LockCheckTiming {
  #usualMs = 0.15
  readonly #blocked = new Set<string>()
  /** Set after an unexpected lock wait. From then on, the detector assumes that any statement can block. */
  hidden = false

  answered(text: string, ms: number): void {
    this.#usualMs += (Math.min(ms, 5) - this.#usualMs) / 16
    if (this.#blocked.size > TEXTS_MAX) this.#blocked.clear()
    this.#blocked.delete(text)
  }

  blocked(text: string, hidden: boolean): void {
    this.#blocked.add(text)
    this.hidden ||= hidden
  }

  /** Returns the delay before the first lock check. It is shorter if the statement was blocked last time. */
  checkAfterMs(text: string): number {
    return this.#blocked.has(text)
      ? Math.min(1, this.#usualMs / 2)
      : Math.min(2, Math.max(0.2, this.#usualMs * 2))
  }
}

/** The set of previously blocked statements is cleared when it exceeds this size. */
const TEXTS_MAX = 1_000

/** Statements that do not release any lock if they succeed inside a transaction. */
const KEEPS_LOCKS: readonly StatementKind[] = ['query', 'begin', 'savepoint', 'set transaction', 'session']
const NEVER_WAITS: readonly StatementKind[] = [
  'begin',
  'rollback',
  'rollback to',
  'savepoint',
  'release',
  'set transaction',
]

function isOneOf(text: string, kinds: readonly StatementKind[]): boolean {
  return analyze(text).every(({ kind }) => kinds.includes(kind))
}

function mayKeepLocks({ kind, functions }: Statement): boolean {
  return kind === 'prepare' || functions.some((name) => name.includes('advisory'))
}

/**
 * The PostgreSQL wait events that last until the blocking transaction ends. `tuple` is not listed, because that wait
 * can end earlier.
 */
const UNTIL_END = new Set(['transactionid', 'relation'])

const BLOCKERS_QUERY = {
  name: 'holdfast_race_blocked',
  text: `
    select
      b.pids,
      case
        when b.pids is not null then (select a.wait_event from pg_catalog.pg_stat_get_activity($1) a)
      end as event
    from (
      select case
        when pg_catalog.pg_isolation_test_session_is_blocked($1, $2) then pg_catalog.pg_blocking_pids($1)
      end as pids
      offset 0
    ) b`,
}

/** Tracks which connections may hold locks, and asks the server which of them block a statement. */
class LockHolders {
  readonly #control: RawClient
  /** The task of each connection that was used in this schedule. */
  readonly #taskOf = new Map<DriverClient, string>()
  readonly #holding = new Set<DriverClient>()
  /** Connections with locks that outlive their transactions. */
  readonly #keeps = new Set<DriverClient>()

  /** Counts the events that may have released a lock. */
  #releases = 0
  /**
   * For each statement that waits for another transaction, the value of `#releases` at its last check. While the
   * counter has not changed, the statement must still be blocked, so we need not ask the server again.
   */
  readonly #untilEnd = new WeakMap<Op, number>()

  constructor(control: RawClient) {
    this.#control = control
  }

  sent(task: string, { client, text }: Op): void {
    if (client === undefined) return
    this.#taskOf.set(client, task)
    this.#holding.add(client)
    if (analyze(text).some(mayKeepLocks)) this.#keeps.add(client)
  }

  /** Records a reply. If the transaction status is unknown, the connection is assumed to hold locks. */
  answered({ client, text }: Op): void {
    if (client === undefined) return
    const status = transactionStatus(client)
    if (status === 'I' && !this.#keeps.has(client)) this.#holding.delete(client)
    if (status !== 'T' || !isOneOf(text, KEEPS_LOCKS)) this.#releases += 1
  }

  /** True if the statement is certainly still blocked: no lock was released since the last check. */
  stillWaits(op: Op): boolean {
    for (const { _ending, _ended } of this.#taskOf.keys()) if (_ending || _ended) return false
    return this.#untilEnd.get(op) === this.#releases
  }

  /**
   * True if the statement could block, because another connection may hold a lock. Always false for
   * statements like BEGIN, which never wait.
   */
  mayWait({ client, text }: Op): boolean {
    if (isOneOf(text, NEVER_WAITS)) return false
    for (const other of this.#holding) if (other !== client) return true
    return false
  }

  /** Rolls back the transactions that finished tasks left open. Their locks would block the next `setup`. */
  async rollBackOpenTransactions(): Promise<void> {
    const left = [...this.#taskOf.keys()].filter(
      (client) =>
        client._ending !== true && client._ended !== true && /^[TE]$/.test(transactionStatus(client) ?? ''),
    )
    await Promise.all(left.map((client) => outsideTask(() => (client as RawClient).query('rollback'))))
  }

  /** Returns the tasks that block this session, or undefined if the server reports that no task blocks it. */
  async blockers(op: Op, pid: number): Promise<string[] | undefined> {
    const releases = this.#releases
    const ours = [...this.#taskOf.keys()].flatMap(({ processID }) => processID ?? [])
    const { rows } = await this.#control.query({ ...BLOCKERS_QUERY, values: [pid, ours] })
    const [row] = rows as { pids: number[] | null; event: string | null }[]
    if (row?.pids == null) return undefined
    if (UNTIL_END.has(row.event ?? '')) this.#untilEnd.set(op, releases)
    const names = row.pids.flatMap(
      (blocker) => [...this.#taskOf].find(([client]) => client.processID === blocker)?.[1] ?? [],
    )
    return [...new Set(names)].sort()
  }
}

/** Waits up to `ms` for the reply, without polling. Returns true if it arrived. */
function settledWithin(op: Op, ms: number): Promise<boolean> {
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
function noReplyError(op: Op, ms: number): HoldfastError<'RACE_UNCONTROLLED_AWAIT'> {
  return new HoldfastError('RACE_UNCONTROLLED_AWAIT', {
    reason:
      `"${op.text}" got no response within ${ms} ms, and no task blocks it: either it is slow (increase stallTimeoutMs), ` +
      'or it waits for a session that is not one of the tasks',
  })
}
