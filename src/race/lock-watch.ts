import type { RawClient } from './intercept-pg.ts'
import { asNobody, type DriverClient, type Op } from './task.ts'
import { transactionStatus } from './transaction-status.ts'

/** Tracks the typical reply time, so that the server is asked about locks only when a reply is late. */
export class Pace {
  #usualMs = 0.15
  readonly #blocked = new Set<string>()
  /**
   * True once a statement has waited for a lock that `mayWait` did not predict. `mayWait` is then ignored.
   */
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
  lookAfterMs(text: string): number {
    return this.#blocked.has(text)
      ? Math.min(1, this.#usualMs / 2)
      : Math.min(2, Math.max(0.2, this.#usualMs * 2))
  }
}

/** The set of previously blocked statements is cleared when it exceeds this size. */
const TEXTS_MAX = 1_000

/** Statements that do not release any lock if they succeed inside a transaction. */
const KEEPS_LOCKS = /^\s*(select|insert|update|delete|merge|with|values|begin|start|savepoint|lock|set)\b/i
/** Wait events that last until a transaction ends. A tuple lock is not listed: it may be released earlier. */
const UNTIL_END = new Set(['transactionid', 'relation'])

const BLOCKED = {
  name: 'holdfast_race_blocked',
  text: `
    select b.pids, case when b.pids is not null then (select a.wait_event from pg_catalog.pg_stat_get_activity($1) a) end as event
    from (select case when pg_catalog.pg_isolation_test_session_is_blocked($1, $2) then pg_catalog.pg_blocking_pids($1) end as pids
          offset 0) b`,
}

/** Tracks which connections may hold locks, and asks the server which of them block a statement. */
export class LockWatch {
  readonly #control: RawClient
  /** The task of each connection that was used in this schedule. */
  readonly #taskOf = new Map<DriverClient, string>()
  readonly #holding = new Set<DriverClient>()
  /** Connections with locks that outlive their transactions. */
  readonly #keeps = new Set<DriverClient>()

  /** Counts the events that may have released a lock. */
  #releases = 0
  /** Statements that wait for a transaction to end, with the value of `#releases` at their last check. */
  readonly #untilEnd = new WeakMap<Op, number>()

  constructor(control: RawClient) {
    this.#control = control
  }

  sent(task: string, { client, text }: Op): void {
    if (client === undefined) return
    this.#taskOf.set(client, task)
    this.#holding.add(client)
    if (/advisory|prepare\s+transaction/i.test(text)) this.#keeps.add(client)
  }

  /** Records a reply. If the transaction status is unknown, the connection is assumed to hold locks. */
  answered({ client, text }: Op): void {
    if (client === undefined) return
    const status = transactionStatus(client)
    if (status === 'I' && !this.#keeps.has(client)) this.#holding.delete(client)
    if (status !== 'T' || !KEEPS_LOCKS.test(text)) this.#releases += 1
  }

  /**
   * True if a blocked statement must still be blocked, because no transaction has ended since the last check.
   */
  stillWaits(op: Op): boolean {
    for (const { _ending, _ended } of this.#taskOf.keys()) if (_ending || _ended) return false
    return this.#untilEnd.get(op) === this.#releases
  }

  /**
   * True if another connection may hold a lock: it is in a transaction, has a statement in flight, or has
   * requested a lock that outlives transactions. Always false for statements like BEGIN, which never wait.
   */
  mayWait({ client, text }: Op): boolean {
    if (/^\s*(begin|start\s+transaction|rollback|savepoint|release|set)\b/i.test(text)) return false
    for (const other of this.#holding) if (other !== client) return true
    return false
  }

  /** Rolls back the transactions that finished tasks left open. Their locks would block the next `setup`. */
  async rollBackLeft(): Promise<void> {
    const left = [...this.#taskOf.keys()].filter(
      (client) =>
        client._ending !== true && client._ended !== true && /^[TE]$/.test(transactionStatus(client) ?? ''),
    )
    await Promise.all(left.map((client) => asNobody(() => (client as RawClient).query('rollback'))))
  }

  /** Returns the tasks that block this session, or undefined if the server reports that no task blocks it. */
  async blockers(op: Op, pid: number): Promise<string[] | undefined> {
    const releases = this.#releases
    const ours = [...this.#taskOf.keys()].flatMap(({ processID }) => processID ?? [])
    const { rows } = await this.#control.query({ ...BLOCKED, values: [pid, ours] })
    const [row] = rows as { pids: number[] | null; event: string | null }[]
    if (row?.pids == null) return undefined
    if (UNTIL_END.has(row.event ?? '')) this.#untilEnd.set(op, releases)
    const names = row.pids.flatMap(
      (blocker) => [...this.#taskOf].find(([client]) => client.processID === blocker)?.[1] ?? [],
    )
    return [...new Set(names)].sort()
  }
}
