import { consoleLog, type Log } from '../../../core/diagnostics/log.ts'
import { isHoldfastError } from '../../../core/errors/errors.ts'
import { TIMER_MAX_MS } from '../../../core/validation/option-schemas.ts'
import { ROUNDING_MS, TTL_MIN_MS } from '../../../primitives/lease/lease-deadline.ts'
import { FailureLogLimiter } from '../../../primitives/worker/failure-log-limiter.ts'
import { channelOf, NotificationListener, type OpenListenClient } from '../../../store/listener.ts'
import { type Sql, sql } from '../../../store/sql/sql.ts'
import type { Store } from '../../../store/store.ts'
import { URGENT } from '../../../store/transaction/transaction-options.ts'
import type { LockEngine, LockInfo, LockReply, LockRequest } from '../engine.ts'
import { describeQueue, ENTRIES_MAX, heldBy, holdsAt } from '../queue.ts'
import {
  enqueueIfEmptyStatement,
  enqueueStatement,
  type LockRow,
  readStatement,
  removeOnlyStatement,
  removeStatement,
  renewStatement,
} from './statements.ts'
import type { StoredEntry } from './tables.ts'
import { wakersOf } from './wakers.ts'

/** Without LISTEN, a waiter polls after half of the time that it has waited so far, within these limits. */
const POLL_MS = { min: 5, max: 200 }

/**
 * Stores locks in the database, where they are as durable as any other row. Locks are not tied to a
 * connection, so they work behind transaction-pooling proxies.
 *
 * Acquiring and releasing an uncontended lock cost one autocommit statement each.
 */
export function storeLocks(store: Store, listen?: OpenListenClient, log: Log = consoleLog): LockEngine {
  return new StoreEngine(store, listen, log)
}

class StoreEngine implements LockEngine {
  readonly name: string
  readonly #store: Store
  readonly #listener: NotificationListener | undefined
  readonly #channel: string
  /** Requests that found other entries in the queue. They skip the fast path for uncontended locks. */
  readonly #contended = new WeakSet<object>()

  constructor(store: Store, listen: OpenListenClient | undefined, log: Log) {
    this.name = `${store.dialect.name} locks`
    this.#store = store
    this.#channel = channelOf(store, 'lock', 'wake')
    const { clock, dialect } = store
    const lines = new FailureLogLimiter()
    this.#listener =
      listen &&
      new NotificationListener({
        clock,
        open: listen,
        listen: dialect.notify?.listen(this.#channel) ?? '',
        onNotification: (name) =>
          name === undefined ? wakersOf(store).wakeAll() : wakersOf(store).wake(name),
        onBroken: (error) => {
          if (lines.failed(clock.monotonic()))
            log.warn('could not listen for released locks; polling and reconnecting', { error })
        },
      })
  }

  get clock() {
    return this.#store.clock
  }

  ttlBounds() {
    return { minMs: TTL_MIN_MS, maxMs: TIMER_MAX_MS }
  }

  async enqueue(request: LockRequest, { wait }: { readonly wait: boolean }): Promise<LockReply> {
    const { holder, ttlMs } = request
    const validUntilMs = this.clock.monotonic() + ttlMs - ROUNDING_MS
    if (!this.#contended.has(request)) {
      const [row] = await this.#write<{ token: string }>(enqueueIfEmptyStatement(this.#store, request))
      if (row !== undefined) return { kind: 'held', token: BigInt(row.token), ttlMs, validUntilMs }
    }
    const [row] = await this.#write<LockRow>(enqueueStatement(this.#store, request, wait))
    const queue = queueOf(row)
    const index = queue.findIndex((entry) => entry.holder === holder)
    const mine = queue[index]
    if (mine === undefined) return wait ? { kind: 'full', maxEntries: ENTRIES_MAX } : { kind: 'refused' }
    if (queue.length > 1) this.#contended.add(request)
    if (holdsAt(queue, index)) return { kind: 'held', token: mine.token, ttlMs, validUntilMs }
    const expiryMs = Math.min(...queue.slice(0, index).map((entry) => entry.leftMs)) + 1
    const pollMs = Math.min(Math.max(POLL_MS.min, mine.ageMs / 2), POLL_MS.max)
    return {
      kind: 'waiting',
      ahead: index,
      pollInMs: this.#listener?.working ? expiryMs : Math.min(expiryMs, pollMs),
    }
  }

  async renew(request: LockRequest): Promise<{ validUntilMs: number } | undefined> {
    const { holder, ttlMs } = request
    const validUntilMs = this.clock.monotonic() + ttlMs - ROUNDING_MS
    const [row] = await this.#store.autocommit<LockRow>(renewStatement(this.#store, request), {
      urgent: true,
      timeoutMs: Math.min(Math.max(TTL_MIN_MS, ttlMs / 3), URGENT.timeoutMs),
    })
    return queueOf(row).some((entry) => entry.holder === holder) ? { validUntilMs } : undefined
  }

  async release(request: Pick<LockRequest, 'name' | 'holder'>): Promise<boolean> {
    const { name, holder } = request
    if (!this.#contended.delete(request)) {
      const removed = await this.#store.autocommitExecute(
        removeOnlyStatement(this.#store, name, holder),
        URGENT,
      )

      if (removed === 1) return true
    }
    return this.#remove(name, [holder])
  }

  watch(request: LockRequest, wake: () => void): () => void {
    this.#listener?.start()
    return wakersOf(this.#store).add(request.name, request.holder, wake)
  }

  async list({ limit }: { readonly limit: number }): Promise<LockInfo[]> {
    return this.#read(sql`1 = 1`, limit)
  }

  async show(name: string): Promise<LockInfo | undefined> {
    const [info] = await this.#read(sql`name = ${name}`, 1)
    return info
  }

  async forceRelease(name: string, only?: string): Promise<LockInfo | undefined> {
    const info = heldBy(await this.show(name), only)
    if (info === undefined || info.holders.length === 0) return info
    const holders = info.holders.map((entry) => entry.holder)
    await this.#remove(name, holders)
    return info
  }

  /** Returns the error unchanged if a retry cannot fix it. The store's errors already explain the remedy. */
  diagnose(error: unknown): Error | undefined {
    return isNonRetryable(error) ? error : undefined
  }

  async close(): Promise<void> {
    await this.#listener?.stop()
  }

  #read(where: Sql, limit: number): Promise<LockInfo[]> {
    return readHeldLocks(this.#store, where, limit)
  }

  /** Runs with priority, because transactions that wait for this lock may have filled the pool. */
  #write<R extends object>(statement: Sql): Promise<R[]> {
    return this.#store.autocommit<R>(statement, URGENT)
  }

  async #remove(name: string, holders: readonly string[]): Promise<boolean> {
    const [row] = await this.#write<LockRow>(removeStatement(this.#store, name, holders))
    const queue = queueOf(row)
    if (queue.length > 0) this.#wake(name, queue)
    return row !== undefined
  }

  /** Wakes the new holders. Also wakes the first waiter, because the holders' entries may have expired. */
  #wake(name: string, queue: readonly Entry[]): void {
    const next = queue
      .filter((_, i) => holdsAt(queue, i) || holdsAt(queue, i - 1))
      .map((entry) => entry.holder)
    wakersOf(this.#store).wake(name, next)
    const { notify } = this.#store.dialect
    if (this.#listener === undefined || notify === undefined) return
    // Send NOTIFY separately, because it takes a database-wide lock during the commit. A lost notification is
    // harmless, because waiters also poll.
    this.#store.autocommit(notify.send(this.#channel, name), URGENT).catch(() => {})
  }
}

/** Returns the held locks among the rows that match `where`, sorted by name. */
export async function readHeldLocks(store: Store, where: Sql, limit: number): Promise<LockInfo[]> {
  const rows = await store.read<LockRow & { name: string; elapsed_ms: string | number }>(
    readStatement(store, where, limit),
  )
  return rows
    .map((row) => describeQueue(row.name, queueOf(row, Number(row.elapsed_ms))))
    .filter((info) => info.holders.length > 0)
}

type Entry = Omit<StoredEntry, 'behind'> & { readonly token: bigint }

/** Returns the unexpired entries of a row. `elapsedMs` is the time since the row's `changed_ms`. */
function queueOf(row: LockRow | undefined, elapsedMs = 0): Entry[] {
  if (row === undefined) return []
  const token = BigInt(row.token)
  return (JSON.parse(row.entries) as StoredEntry[])
    .filter(({ leftMs }) => leftMs > elapsedMs)
    .map(({ holder, mode, limit, leftMs, ageMs, behind }) => ({
      holder,
      mode,
      limit,
      token: token - BigInt(behind),
      leftMs: leftMs - elapsedMs,
      ageMs: ageMs + elapsedMs,
    }))
}

/** A read-only server (SQLSTATE 25006) is worth a retry, because a failover may be in progress. */
function isNonRetryable(error: unknown): error is Error {
  if (isHoldfastError(error, 'STATEMENT_FAILED')) return error.details.sqlState !== '25006'
  if (!isHoldfastError(error, 'STORE_UNAVAILABLE'))
    return isHoldfastError(error, 'SCHEMA_REVISION') || isHoldfastError(error, 'CONSTRAINT_VIOLATED')
  const { code, message } = (error.cause ?? {}) as { code?: unknown; message?: unknown }
  return NON_RETRYABLE_CODE.test(String(code)) || NON_RETRYABLE_MESSAGE.test(String(message))
}

/** The codes for a refused login, a missing database and a malformed address. */
const NON_RETRYABLE_CODE = /^(28...|3D000|ERR_INVALID_URL)$/
/** The drivers have no common code for these errors. */
const NON_RETRYABLE_MESSAGE =
  /^SASL|does not support SSL|certificate|unable to open|not a database|is malformed/i
