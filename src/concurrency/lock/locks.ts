import * as v from 'valibot'
import { asOwnWork, channels } from '../../core/diagnostics/channels.ts'
import type { Log } from '../../core/diagnostics/log.ts'
import { type ErrorDetails, HoldfastError, isHoldfastError } from '../../core/errors/errors.ts'
import { within } from '../../core/time/timer.ts'
import { type Check, checkArguments, isCount, isFunction, isName } from '../../core/validation/arguments.ts'
import {
  abortSignal,
  count,
  durationMs,
  type EntriesOf,
  resolveOptions,
  storedName,
} from '../../core/validation/option-schemas.ts'
import { INTERNALS } from '../../core/validation/private-keys.ts'
import { LeaseDeadlines } from '../../primitives/lease/lease-deadline.ts'
import { uniqueOwner } from '../../primitives/lease/owner.ts'
import { DRAIN_TIMEOUT_MS, resolveDrainTimeoutMs } from '../../primitives/worker/drain.ts'
import type { Store } from '../../store/store.ts'
import { acquireLock } from './acquire.ts'
import type { LockEngine, LockInfo, LockRequest } from './engine.ts'
import { nonRetryableError } from './errors.ts'
import { Fencing, type FencingPlace } from './fencing.ts'
import type { ExclusiveLock, HeldLock, LockSet, SemaphorePermit, SharedLock } from './held-lock.ts'
import { LocalQueues } from './local-queue.ts'
import { toLockSet } from './lock-set.ts'
import { LockUse } from './lock-use.ts'
import { LOCK_OBSERVER, type LockObserver } from './observer.ts'
import { OpenCalls, type RequestLock } from './open-calls.ts'
import type { LockKeeper } from './renewal.ts'
import { acquireInTransaction, enclosingKeepers } from './until-commit.ts'

export interface TryAcquireOptions {
  /**
   * If the holder is killed, the lock expires after this time. While the holder is running, the lock is
   * renewed automatically. Default 10,000, and the session timeout with ZooKeeper.
   */
  readonly ttlMs?: number | undefined
  /** Aborts the request. Default: none. */
  readonly signal?: AbortSignal
}

export interface AcquireLockOptions extends TryAcquireOptions {
  /** How long to wait for the lock. Callers of one process get it in the order of arrival. Default 30,000. */
  readonly waitTimeoutMs?: number
}

export interface SemaphoreOptions extends AcquireLockOptions {
  /** The maximum number of concurrent holders. All users of one semaphore must pass the same number. */
  readonly permits: number
}

/**
 * Locks that many processes share through one engine.
 *
 * Guarantee: within the limits of the engine, an exclusive lock has one holder at a time, and each holder has
 * a higher token than the previous holders. Callers of one process are served in the order of arrival, and
 * processes take turns. If a holder is killed, its lock expires within `ttlMs`. If a holder is paused until
 * its lock has expired, a fence rejects its transactions. That is automatic under `withLock`, and for a transaction
 * in which the lock was acquired. Otherwise, call `fence`.
 *
 * An exclusive lock that is acquired inside a transaction lasts until that transaction has ended.
 *
 * Shared locks and permits are released at once there. If a transaction waits for a lock while somebody waits
 * for it, it throws DEADLOCK after one to three seconds. A cycle with a row lock lasts until a timeout if the
 * waiting transaction is your library's, or runs above read committed.
 *
 * If a holder has noticed that its lock has expired, its transactions ask the engine, and throw STALE_FENCE
 * if it reports another holder. After half an hour without a renewal or a recorded token, they throw
 * LOCK_LOST.
 *
 * After LOCK_ENGINE_UNAVAILABLE with the outcome `unknown`, the lock may remain held until it expires.
 */
export interface Locks extends AsyncDisposable {
  readonly engine: LockEngine
  readonly [INTERNALS]: { readonly log: Log } & FencingPlace
  /**
   * Waits for the exclusive lock. Several names are acquired in ascending order, so that two callers cannot
   * deadlock.
   * @throws LOCK_NOT_ACQUIRED, LOCK_QUEUE_FULL, LOCK_ENGINE_UNAVAILABLE, LOCK_ENGINE_UNUSABLE,
   *   CONFIG_INVALID, the signal's reason
   * @example
   * ```ts
   * await using lock = await locks.acquire('invoice:42', { waitTimeoutMs: 5_000 })
   * ```
   */
  acquire(name: string, options?: AcquireLockOptions): Promise<ExclusiveLock>
  acquire(names: readonly string[], options?: AcquireLockOptions): Promise<LockSet>
  /**
   * Runs `work` while this process holds the exclusive lock `name`, and releases the lock afterwards.
   *
   * A paused process can outlive its lock. Each transaction that is opened for writing inside `work` is therefore
   * fenced: it throws STALE_FENCE instead of committing if another holder has taken over.
   * Locks are not reentrant: if `work` asks for `name` again, it blocks until that request times out.
   *
   * Inside a transaction, such as a handler's, the lock lasts until that transaction has ended, and fences it.
   * @throws LOCK_NOT_ACQUIRED if the lock is not free within `waitTimeoutMs` (default 30,000). `work` has not
   * run.
   * @example
   * ```ts
   * await locks.withLock('invoice:42', () => hf.transaction((tx) => closeInvoice(tx, 42)))
   * ```
   */
  withLock<T>(
    name: string,
    work: (lock: ExclusiveLock) => T | PromiseLike<T>,
    options?: AcquireLockOptions,
  ): Promise<T>
  /**
   * Acquires the exclusive lock without waiting. Returns undefined if the lock has a holder or a waiter.
   * @example
   * ```ts
   * await using lock = await locks.tryAcquire('import')
   * if (lock === undefined) console.log('another process is importing')
   * ```
   */
  tryAcquire(name: string, options?: TryAcquireOptions): Promise<ExclusiveLock | undefined>
  /**
   * Acquires a read lock, which several callers can hold. Waits behind earlier exclusive requests.
   * @example
   * ```ts
   * await using reader = await locks.acquireShared('report')
   * ```
   */
  acquireShared(name: string, options?: AcquireLockOptions): Promise<SharedLock>
  /**
   * Acquires a read lock without waiting. Returns undefined if it would have to wait.
   * @example
   * ```ts
   * await using reader = await locks.tryAcquireShared('report')
   * ```
   */
  tryAcquireShared(name: string, options?: TryAcquireOptions): Promise<SharedLock | undefined>
  /**
   * Waits for one of the `permits` of a semaphore. Use the same number for one name everywhere.
   * @throws the errors of `acquire`
   * @example
   * ```ts
   * await using permit = await locks.acquirePermit('smtp', { permits: 4 })
   * ```
   */
  acquirePermit(name: string, options: SemaphoreOptions): Promise<SemaphorePermit>
  /**
   * Acquires a permit without waiting. Returns undefined if it would have to wait.
   * @example
   * ```ts
   * await using permit = await locks.tryAcquirePermit('smtp', { permits: 4 })
   * ```
   */
  tryAcquirePermit(
    name: string,
    options: Omit<SemaphoreOptions, 'waitTimeoutMs'>,
  ): Promise<SemaphorePermit | undefined>
  /**
   * Returns up to `limit` (default 1,000) held locks of all processes, sorted by name. Like `show` and
   * `forceRelease`, it times out after ten seconds.
   * @throws LOCK_ENGINE_UNAVAILABLE, LOCK_ENGINE_UNUSABLE
   * @example
   * ```ts
   * for (const { name, holders } of await locks.list()) console.log(name, holders.length)
   * ```
   */
  list(options?: {
    /** The maximum number of locks to return. Default 1,000. */
    readonly limit?: number
  }): Promise<LockInfo[]>
  /**
   * Returns the holders and waiters of one lock, or undefined if it has none.
   * @example
   * ```ts
   * const holders = (await locks.show('invoice:42'))?.holders
   * ```
   */
  show(name: string): Promise<LockInfo | undefined>
  /**
   * Removes all current holders, or only `holder`. A removed holder's `signal` fires at its next renewal.
   * Until then, only a fence can stop its writes.
   * @throws LOCK_ENGINE_UNAVAILABLE with outcome `unknown`, LOCK_ENGINE_UNUSABLE
   * @example
   * ```ts
   * await locks.forceRelease('invoice:42')
   * ```
   */
  forceRelease(
    name: string,
    options?: {
      /** Removes only this holder. Default: all holders. */
      readonly holder?: string
    },
  ): Promise<LockInfo | undefined>
  /**
   * Waits for the running callbacks of `withLock`, releases the locks of this object, and closes the connections that the
   * engine opened. Call it after your server and your worker have stopped.
   *
   * Waiting and new requests throw LOCK_ENGINE_UNUSABLE, unless a running callback or a worker makes them. A callback keeps
   * its locks until it ends. Other locks are released at once. If a callback takes longer than `drainTimeoutMs`, its
   * `lock.signal` aborts, and its lock is left to expire. A callback that calls `close` does not wait for itself.
   *
   * A job, step, handler or leader that is still running keeps its locks, and `close` does not wait for it. The connections
   * then close after its last release.
   * @example
   * ```ts
   * await worker.stop()
   * await locks.close()
   * await hf.close()
   * ```
   */
  close(options?: {
    /** How long to wait for running callbacks. Default 25,000, as for a worker. */
    readonly drainTimeoutMs?: number
  }): Promise<void>
}

const TryOptions = v.object({
  ttlMs: v.optional(durationMs()),
  signal: v.optional(abortSignal),
} satisfies EntriesOf<TryAcquireOptions>)
const WaitOptions = v.object({
  ...TryOptions.entries,
  waitTimeoutMs: v.optional(durationMs({ min: 0 }), 30_000),
} satisfies EntriesOf<AcquireLockOptions>)
const TryPermitOptions = v.object({ ...TryOptions.entries, permits: count(1, 1_000) })
const PermitOptions = v.object({
  ...WaitOptions.entries,
  ...TryPermitOptions.entries,
} satisfies EntriesOf<SemaphoreOptions>)
const ReleaseLockSchema = v.object({ holder: v.optional(storedName(1_000)) })
const ListOptions = v.object({ limit: v.optional(count(1, 1_000_000), 1_000) })

/** The timeout of `list`, `show` and `forceRelease`. */
const ADMINISTER_MS = 10_000

type Kind = Pick<LockRequest, 'mode' | 'limit'>
type Waiting = v.InferOutput<typeof WaitOptions>
const EXCLUSIVE: Kind = { mode: 'exclusive', limit: 1 }
const SHARED: Kind = { mode: 'shared', limit: Number.POSITIVE_INFINITY }

export class EngineLocks implements Locks {
  readonly engine: LockEngine
  readonly [INTERNALS]: { readonly log: Log } & FencingPlace
  readonly #owner: string
  readonly #keeper: LockKeeper
  readonly #queues: LocalQueues
  readonly #calls: OpenCalls
  #count = 0

  constructor(engine: LockEngine, log: Log, label?: string, queues = new LocalQueues(), store?: Store) {
    this.#queues = queues
    this.engine = engine
    this[INTERNALS] = { log, engine, store }
    this.#owner = uniqueOwner(label)
    this.#keeper = { engine, log, leaseDeadlines: new LeaseDeadlines(engine.clock) }
    this.#calls = new OpenCalls(this.#keeper)
  }

  acquire(name: string, options?: AcquireLockOptions): Promise<ExclusiveLock>
  acquire(names: readonly string[], options?: AcquireLockOptions): Promise<LockSet>
  async acquire(
    name: string | readonly string[],
    given?: AcquireLockOptions & { readonly [LOCK_OBSERVER]?: LockObserver },
  ): Promise<ExclusiveLock | LockSet> {
    const options = resolveOptions('locks.acquire', WaitOptions, given)
    if (Array.isArray(name)) return this.#acquireAll(name, options)
    return this.#acquire<ExclusiveLock>(
      'locks.acquire',
      name as string,
      EXCLUSIVE,
      options,
      given?.[LOCK_OBSERVER],
    )
  }

  async withLock<T>(
    name: string,
    work: (lock: ExclusiveLock) => T | PromiseLike<T>,
    given?: AcquireLockOptions,
  ): Promise<T> {
    checkArguments('locks.withLock', isFunction('the work', work))
    const { ttlMs, waitTimeoutMs, signal } = resolveOptions('locks.withLock', WaitOptions, given)
    const request = this.#requester(this.#request('locks.withLock', name, EXCLUSIVE, ttlMs), waitTimeoutMs)
    const ran = await this.#calls.run(request, signal, (lock) => this.#runFenced(lock as ExclusiveLock, work))
    if (ran === undefined) throw new HoldfastError('LOCK_NOT_ACQUIRED', { name, waitTimeoutMs })
    return ran.value
  }

  async tryAcquire(name: string, given?: TryAcquireOptions): Promise<ExclusiveLock | undefined> {
    const options = resolveOptions('locks.tryAcquire', TryOptions, given)
    return this.#try('locks.tryAcquire', name, EXCLUSIVE, options)
  }

  async acquireShared(name: string, given?: AcquireLockOptions): Promise<SharedLock> {
    const options = resolveOptions('locks.acquireShared', WaitOptions, given)
    return this.#acquire('locks.acquireShared', name, SHARED, options)
  }

  async tryAcquireShared(name: string, given?: TryAcquireOptions): Promise<SharedLock | undefined> {
    const options = resolveOptions('locks.tryAcquireShared', TryOptions, given)
    return this.#try('locks.tryAcquireShared', name, SHARED, options)
  }

  async acquirePermit(name: string, given: SemaphoreOptions): Promise<SemaphorePermit> {
    const options = resolveOptions('locks.acquirePermit', PermitOptions, given)
    return this.#acquire('locks.acquirePermit', name, { mode: 'semaphore', limit: options.permits }, options)
  }

  async tryAcquirePermit(
    name: string,
    given: Omit<SemaphoreOptions, 'waitTimeoutMs'>,
  ): Promise<SemaphorePermit | undefined> {
    const options = resolveOptions('locks.tryAcquirePermit', TryPermitOptions, given)
    return this.#try('locks.tryAcquirePermit', name, { mode: 'semaphore', limit: options.permits }, options)
  }

  async list(given?: { readonly limit?: number }): Promise<LockInfo[]> {
    return this.#administer(
      { action: 'list' },
      this.engine.list(resolveOptions('locks.list', ListOptions, given)),
    )
  }

  async show(name: string): Promise<LockInfo | undefined> {
    checkArguments('locks.show', isName('name', name))
    return this.#administer({ action: 'show', name }, this.engine.show(name))
  }

  async forceRelease(name: string, given?: { readonly holder?: string }): Promise<LockInfo | undefined> {
    checkArguments('locks.forceRelease', isName('name', name))
    const { holder } = resolveOptions('locks.forceRelease', ReleaseLockSchema, given)
    this.engine.checkCaller?.('locks.forceRelease')
    return this.#administer({ action: 'release', name }, this.engine.forceRelease(name, holder))
  }

  async close(given?: { readonly drainTimeoutMs?: number }): Promise<void> {
    await this.#calls.close(resolveDrainTimeoutMs('locks.close', given, DRAIN_TIMEOUT_MS))
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close()
  }

  /** If `work` succeeds without awaiting a transaction, that transaction does not rely on the lock. */
  async #runFenced<T>(lock: ExclusiveLock, work: (lock: ExclusiveLock) => T | PromiseLike<T>): Promise<T> {
    if (lock instanceof LockUse) return lock.fencing.run(() => work(lock))
    const fencing = new Fencing(this[INTERNALS], lock)
    const result = await fencing.run(() => work(lock))
    fencing.isWaived = lock.isHeld()
    return result
  }

  async #administer<T>(details: ErrorDetails<'LOCK_ENGINE_UNAVAILABLE'>, reply: Promise<T>): Promise<T> {
    try {
      return await within(this.engine.clock, ADMINISTER_MS, reply)
    } catch (cause) {
      if (isHoldfastError(cause)) throw cause
      const outcome = details.action === 'release' ? 'unknown' : 'not-applied'
      throw (
        nonRetryableError(this.engine, cause) ??
        new HoldfastError('LOCK_ENGINE_UNAVAILABLE', details, { cause, outcome })
      )
    }
  }

  async #acquireAll(names: readonly string[], options: Waiting): Promise<LockSet> {
    const { clock } = this.engine
    checkArguments('locks.acquire', isCount('the number of names', names.length, 1, 100))
    checkArguments(
      'locks.acquire',
      ...Array.from(names, (name) => isName('each name', name)), // `map` would skip holes.
      new Set(names).size === names.length || 'names must not contain duplicates',
    )
    const endMs = clock.monotonic() + options.waitTimeoutMs
    const locks: ExclusiveLock[] = []
    try {
      // All callers acquire in the same order, so that they cannot deadlock.
      for (const name of [...names].sort()) {
        const waitTimeoutMs = Math.max(0, Math.ceil(endMs - clock.monotonic()))
        locks.push(await this.#acquire('locks.acquire', name, EXCLUSIVE, { ...options, waitTimeoutMs }))
      }
    } catch (error) {
      await Promise.all(locks.map((lock) => lock[Symbol.asyncDispose]()))
      throw error
    }
    return toLockSet(locks)
  }

  async #acquire<L extends HeldLock>(
    subject: string,
    name: string,
    kind: Kind,
    { ttlMs, waitTimeoutMs, signal }: Waiting,
    observer?: LockObserver,
  ): Promise<L> {
    const request = this.#requester(this.#request(subject, name, kind, ttlMs), waitTimeoutMs, observer)
    const lock = await (observer === undefined
      ? this.#calls.hold(request, signal)
      : this.#calls.campaign(request, signal))
    if (lock === undefined) throw new HoldfastError('LOCK_NOT_ACQUIRED', { name, waitTimeoutMs })
    return lock as HeldLock as L
  }

  #try<L extends HeldLock>(
    subject: string,
    name: string,
    kind: Kind,
    { ttlMs, signal }: Omit<Waiting, 'waitTimeoutMs'>,
  ) {
    const request = this.#requester(this.#request(subject, name, kind, ttlMs), 0)
    return this.#calls.hold(request, signal) as Promise<L | undefined>
  }

  #requester(request: LockRequest, waitTimeoutMs: number, observer?: LockObserver): RequestLock {
    const { name, mode } = request
    const { engine } = this
    const acquire = (waitTimeoutMs: number, signal: AbortSignal | undefined) => {
      const options = { waitTimeoutMs, signal, observer }
      const run = () => asOwnWork(() => acquireLock(this.#keeper, this.#queues, request, options))
      // Do not trace election candidates, because their long waits would look like lock contention.
      if (observer !== undefined) return run()
      const call = { name, mode, engine: engine.name }
      return channels.lock.trace(call, run, (lock) => ({ acquired: lock !== undefined }))
    }
    return (signal) => {
      const keepers = observer === undefined ? enclosingKeepers() : []
      if (keepers.length === 0) return acquire(waitTimeoutMs, signal)
      return acquireInTransaction(keepers, {
        name,
        mode,
        engine,
        store: this[INTERNALS].store,
        place: this.#queues,
        waitTimeoutMs,
        signal,
        acquire,
        onKept: (lock) => this.#calls.keep(lock),
      })
    }
  }

  #request(subject: string, name: string, { mode, limit }: Kind, given: number | undefined): LockRequest {
    checkArguments(subject, isName('name', name), isTtlOf(this.engine, given))
    this.engine.checkCaller?.(subject)
    const ttlMs = Math.floor(given ?? this.engine.ttlBounds().defaultMs)
    this.#count += 1
    return {
      name,
      holder: `${this.#owner}/${this.#count}`,
      mode,
      limit,
      ttlMs,
      isDefaultTtl: given === undefined,
    }
  }
}

export function isTtlOf(engine: LockEngine, ttlMs: number | undefined): Check {
  const { minMs, maxMs } = engine.ttlBounds()
  return (
    ttlMs === undefined ||
    (ttlMs >= minMs && ttlMs <= maxMs) ||
    `ttlMs must be from ${minMs} to ${maxMs} milliseconds with ${engine.name}, got ${ttlMs}`
  )
}
