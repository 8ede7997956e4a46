import { consoleLog, type Log } from '../../../core/diagnostics/log.ts'
import { isHoldfastError } from '../../../core/errors/errors.ts'
import { TIMER_MAX_MS } from '../../../core/validation/option-schemas.ts'
import {
  type FenceRow,
  grantAndRecordStatement,
  recordStatement,
} from '../../../primitives/fence/fence-statements.ts'
import { ROUNDING_MS, TTL_MIN_MS } from '../../../primitives/lease/lease-deadline.ts'
import type { OpenListenClient } from '../../../store/listener.ts'
import { type Listening, listen, notify } from '../../../store/notifications.ts'
import {
  isBlockedByCaller,
  refuseIfBlockedByCaller,
  unlessPoolerIsFull,
} from '../../../store/orm/blocked-by-caller.ts'
import { MOVED_MESSAGE } from '../../../store/sql/sealed.ts'
import { type Sql, sql } from '../../../store/sql/sql.ts'
import type { Store } from '../../../store/store.ts'
import { URGENT } from '../../../store/transaction/transaction-options.ts'
import {
  DEFAULT_TTL_MS,
  type EnqueueOptions,
  type LockEngine,
  type LockInfo,
  type LockReply,
  type LockRequest,
  PEEK_SHARE,
} from '../engine.ts'
import { blockersOf, describeQueue, ENTRIES_MAX, heldBy, holdsAt } from '../queue.ts'
import { POLL_MAX_MS, PollPace } from './poll-pace.ts'
import { renewWithOthers, sharesRenewals } from './shared-renewals.ts'
import {
  enqueueIfEmptyStatement,
  enqueueStatement,
  isListed,
  type LockRow,
  peekStatement,
  readStatement,
  removeOnlyStatement,
  removeStatement,
  renewStatement,
} from './statements.ts'
import type { StoredEntry } from './stored-entry.ts'
import { wakersOf } from './wakers.ts'

/**
 * A release sends a notification only if one of the next waiters has waited at least this long. At that age,
 * a waiter starts to listen for notifications, unless it expects to get the lock soon.
 */
const LISTEN_FROM_MS = 2 * POLL_MAX_MS

interface Granted {
  readonly token: string
  readonly fence?: string | null | undefined
}

/** The state of a waiter after its last write. All times are on the monotonic clock. */
interface Wait {
  readonly pace: PollPace
  /** The deadline of the waiter's queue entry. A poll that only reads does not extend it. */
  readonly validUntilMs: number
  /** The time at which an earlier entry may have expired. */
  readonly expiryAtMs: number
  /** Until this time, the waiter's polls only read the lock, without renewing its entry. */
  readonly peekUntilMs: number
}

/**
 * Stores locks in the database, where they are as durable as any other row. Locks are not tied to a
 * connection, so they work behind transaction-pooling proxies.
 *
 * Acquiring and releasing an uncontended lock cost one autocommit statement each.
 */
export function storeLocks(store: Store, open?: OpenListenClient, log: Log = consoleLog): LockEngine {
  return new StoreEngine(store, open, log)
}

class StoreEngine implements LockEngine {
  readonly name: string
  readonly #store: Store
  readonly #open: OpenListenClient | undefined
  readonly #log: Log
  readonly #listenFromMs: number
  #listener: Listening | undefined
  #watchers = 0
  /** Requests that found other entries in the queue. They skip the fast path for uncontended locks. */
  readonly #contended = new WeakSet<object>()
  /**
   * Waiters that rely on a notification and have not been woken. They poll only to keep their entry from
   * expiring.
   */
  readonly #sleeping = new WeakSet<object>()
  readonly #waits = new WeakMap<object, Wait>()

  constructor(store: Store, open: OpenListenClient | undefined, log: Log) {
    this.name = `${store.dialect.name} locks`
    this.#store = store
    this.#open = open
    this.#log = log
    this.#listenFromMs = open === undefined ? LISTEN_FROM_MS : 0
  }

  #listen(): void {
    const wakers = wakersOf(this.#store)
    this.#listener ??= listen(this.#store, 'locks', {
      open: this.#open,
      onNotice: (name) => (name === undefined ? wakers.wakeAll() : wakers.wake(name)),
      onBroken: (error) =>
        this.#log[this.#open ? 'warn' : 'debug'](
          'could not listen for released locks; polling and reconnecting',
          { error },
        ),
    })
  }

  /** The first grant has read the id. */
  get namespace(): string {
    return this.#store.schemaCheck.storeId ?? ''
  }

  get clock() {
    return this.#store.clock
  }

  checkCaller(subject: string): void {
    refuseIfBlockedByCaller({ subject, store: this.#store, remedy: 'make this call before the transaction' })
  }

  ttlBounds() {
    return { minMs: TTL_MIN_MS, defaultMs: DEFAULT_TTL_MS, maxMs: TIMER_MAX_MS }
  }

  async enqueue(request: LockRequest, { wait, isPoll }: EnqueueOptions): Promise<LockReply> {
    const { holder, ttlMs } = request
    const peeked = isPoll ? await this.#peek(request) : undefined
    if (peeked !== undefined) return peeked
    const wasListening = this.#listener?.working
    const validUntilMs = this.clock.monotonic() + ttlMs - ROUNDING_MS
    if (!this.#contended.has(request)) {
      const row = await this.#grantIfEmpty(request)
      const recordedAs = row?.fence ?? undefined
      if (row !== undefined)
        return { kind: 'held', token: BigInt(row.token), ttlMs, validUntilMs, recordedAs }
    }
    let queue = this.#sleeping.delete(request) ? queueOf(await renewWithOthers(this.#store, request)) : []
    if (!queue.some((entry) => entry.holder === holder))
      queue = queueOf((await this.#write<LockRow>(enqueueStatement(this.#store, request, wait)))[0])
    const index = queue.findIndex((entry) => entry.holder === holder)
    const mine = queue[index]
    if (mine === undefined) return wait ? { kind: 'full', maxEntries: ENTRIES_MAX } : { kind: 'refused' }
    if (queue.length > 1) this.#contended.add(request)
    if (holdsAt(queue, index)) return { kind: 'held', token: mine.token, ttlMs, validUntilMs }
    return {
      kind: 'waiting',
      ahead: index,
      pollInMs: this.#planWait(request, queue, validUntilMs, wasListening),
    }
  }

  /** Records the token in the same commit if it can, so that a fenced lock costs no more round trips than another. */
  async #grantIfEmpty(request: LockRequest): Promise<Granted | undefined> {
    const store = this.#store
    const grant = enqueueIfEmptyStatement(store, request)
    const { storeId: namespace, hasCitus } = store.schemaCheck
    if (request.fencedIn !== store || namespace === undefined || hasCitus)
      return (await this.#write<Granted>(grant))[0]
    const lock = {
      resource: request.name,
      holder: request.holder,
      engine: this.name,
      namespace,
      mayRestart: false,
    }
    if (store.dialect.writableCte)
      return (await this.#write<Granted>(grantAndRecordStatement(store, grant, lock)))[0]
    return store.transaction(async (tx) => {
      const [row] = await tx.query<Granted>(grant)
      if (row === undefined) return undefined
      const [recorded] = await tx.query<FenceRow>(
        recordStatement(store, { ...lock, token: BigInt(row.token) }),
      )
      return { token: row.token, fence: recorded?.resource }
    }, URGENT)
  }

  /** Decides how a waiter continues after a write, and returns the time until its next poll. */
  #planWait(
    request: LockRequest,
    queue: readonly Entry[],
    validUntilMs: number,
    wasListening = false,
  ): number {
    const index = queue.findIndex((entry) => entry.holder === request.holder)
    const { ageMs } = queue[index] as Entry
    const nowMs = this.clock.monotonic()
    const expiryMs = Math.min(...queue.slice(0, index).map((entry) => entry.leftMs)) + 1
    const pace = this.#waits.get(request)?.pace ?? new PollPace(nowMs)
    const pollMs = pace.next(blockersOf(queue, index), nowMs)
    // A release notifies only the waiters whose stored age is high enough, and that age is updated only by a
    // write.
    const isNotified = ageMs >= this.#listenFromMs
    const sleeps = isNotified && wasListening
    const writeInMs = isNotified ? POLL_MAX_MS : this.#listenFromMs - ageMs
    const peekMs = sleeps ? 0 : Math.min(expiryMs, request.ttlMs * PEEK_SHARE, writeInMs)
    this.#waits.set(request, {
      pace,
      validUntilMs,
      expiryAtMs: nowMs + expiryMs,
      peekUntilMs: nowMs + peekMs,
    })
    // Listen only during long waits. Opening a connection for each short wait would slow down a busy lock,
    // and make even more waiters open one.
    if (isNotified && pollMs === POLL_MAX_MS && this.#watchers > 0) this.#listen()
    if (sleeps && sharesRenewals(this.#store, request)) this.#sleeping.add(request)
    return sleeps ? expiryMs : Math.min(expiryMs, pollMs)
  }

  /**
   * Polls the lock without writing. Returns undefined if the waiter must renew its entry instead. Earlier
   * entries are never treated as expired here, because a read cannot see a renewal that is just committing.
   */
  async #peek(request: LockRequest): Promise<LockReply | undefined> {
    const wait = this.#waits.get(request)
    if (wait === undefined || this.clock.monotonic() >= wait.peekUntilMs) return undefined
    const statement = peekStatement(this.#store, request.name)
    const [row] = await this.#store.autocommit<LockRow>(statement, { ...URGENT, readOnly: true })
    const queue = queueOf(row)
    const index = queue.findIndex((entry) => entry.holder === request.holder)
    const mine = queue[index]
    if (mine === undefined) return undefined
    if (holdsAt(queue, index))
      return { kind: 'held', token: mine.token, ttlMs: request.ttlMs, validUntilMs: wait.validUntilMs }
    const nowMs = this.clock.monotonic()
    const pollMs = wait.pace.next(blockersOf(queue, index), nowMs)
    return { kind: 'waiting', ahead: index, pollInMs: Math.min(pollMs, wait.expiryAtMs - nowMs) }
  }

  async renew(request: LockRequest): Promise<{ validUntilMs: number } | undefined> {
    const { holder, ttlMs } = request
    const validUntilMs = this.clock.monotonic() + ttlMs - ROUNDING_MS
    const shared = sharesRenewals(this.#store, request) && (await renewWithOthers(this.#store, request))
    const [row] = shared
      ? [shared]
      : await this.#store.autocommit<LockRow>(renewStatement(this.#store, request), {
          urgent: true,
          timeoutMs: Math.min(Math.max(TTL_MIN_MS, ttlMs / 3), URGENT.timeoutMs),
        })
    return queueOf(row).some((entry) => entry.holder === holder) ? { validUntilMs } : undefined
  }

  /**
   * If the caller's transaction holds SQLite's write lock, the release is deferred until that transaction
   * ends. If the deferred release fails, the lock expires.
   */
  release(request: Pick<LockRequest, 'name' | 'holder'>): Promise<boolean> {
    const released = this.#release(request)
    if (!isBlockedByCaller(this.#store)) return released
    released.catch((error: unknown) =>
      this.#log.warn('could not release a lock; it expires by itself', { lock: request.name, error }),
    )
    return Promise.resolve(true)
  }

  async #release(request: Pick<LockRequest, 'name' | 'holder'>): Promise<boolean> {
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
    if (this.#open !== undefined) this.#listen()
    this.#watchers += 1
    const remove = wakersOf(this.#store).add(request.name, request.holder, () => {
      this.#sleeping.delete(request)
      wake()
    })
    return () => {
      remove()
      // Stop listening after the last waiter, because an open connection would keep the process alive.
      if (--this.#watchers === 0 && this.#open === undefined) void this.close()
    }
  }

  async list({ limit }: { readonly limit: number }): Promise<LockInfo[]> {
    return this.#read('locks.list', limit, isListed(this.#store))
  }

  async show(name: string): Promise<LockInfo | undefined> {
    const [info] = await this.#read('locks.show', 1, sql`name = ${name}`)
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
    const listener = this.#listener
    this.#listener = undefined
    await listener?.stop()
  }

  /** Runs with priority, because the caller may be in a transaction, and such callers may have filled the pool. */
  async #read(subject: string, limit: number, where: Sql): Promise<LockInfo[]> {
    const statement = readStatement(this.#store, where, limit)
    const reading = this.#store.autocommit<ListedRow>(statement, { ...URGENT, readOnly: true })
    return describeRows(await unlessPoolerIsFull(subject, reading))
  }

  /** Runs with priority, because transactions that wait for this lock may have filled the pool. */
  #write<R extends object>(statement: Sql): Promise<R[]> {
    return this.#store.autocommit<R>(statement, URGENT)
  }

  async #remove(name: string, holders: readonly string[]): Promise<boolean> {
    const [row] = await this.#write<LockRow>(removeStatement(this.#store, name, holders))
    const queue = queueOf(row)
    if (queue.length > 0) await this.#wake(name, queue)
    return row !== undefined
  }

  /** Wakes the new holders. Also wakes the first waiter, because the holders' entries may have expired. */
  async #wake(name: string, queue: readonly Entry[]): Promise<void> {
    const next = queue.filter((_, i) => holdsAt(queue, i) || holdsAt(queue, i - 1))
    wakersOf(this.#store).wake(
      name,
      next.map((entry) => entry.holder),
    )
    if (next.every(({ ageMs }) => ageMs < this.#listenFromMs)) return
    // Send NOTIFY separately, because it takes a database-wide lock during the commit. A lost notification is
    // harmless, because waiters also poll.
    const sent = notify(this.#store, 'locks', name, true).catch(() => {})
    if (this.#open === undefined) await sent // the caller may close the pool right after the release
  }
}

/** Returns the held locks among the rows that match `where`, sorted by name. */
export async function readHeldLocks(
  store: Store,
  limit: number,
  where: Sql = isListed(store),
): Promise<LockInfo[]> {
  return describeRows(await store.read<ListedRow>(readStatement(store, where, limit)))
}

type ListedRow = LockRow & { name: string; elapsed_ms: string | number }

function describeRows(rows: readonly ListedRow[]): LockInfo[] {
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
    return isHoldfastError(error, 'SCHEMA_VERSION_MISMATCH') || isHoldfastError(error, 'CONSTRAINT_VIOLATED')
  if (error.details.reason.startsWith(MOVED_MESSAGE)) return true
  const { code, message } = (error.cause ?? error) as { code?: unknown; message?: unknown }
  return NON_RETRYABLE_CODE.test(String(code)) || NON_RETRYABLE_MESSAGE.test(String(message))
}

/** The codes for a failed login, a missing database and a malformed connection string. */
const NON_RETRYABLE_CODE = /^(28...|3D000|ERR_INVALID_URL)$/
/** The drivers have no common code for these errors. */
const NON_RETRYABLE_MESSAGE =
  /^SASL|does not support SSL|certificate|unable to open|not a database|is malformed/i
