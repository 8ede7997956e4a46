import type { Log } from '../../core/diagnostics/log.ts'
import type { INTERNALS } from '../../core/validation/private-keys.ts'
import type { LockEngine, LockInfo } from './engine.ts'
import type { ExclusiveLock, LockSet, SemaphorePermit, SharedLock } from './held-lock.ts'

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
 * its lock has expired, a fence rejects its writes: they throw STALE_FENCE once another holder has taken over.
 *
 * An exclusive lock that is acquired inside a transaction lasts until that transaction has ended. So does one
 * under which a transaction has begun. A transaction whose snapshot is older than the lock throws CONFIG_INVALID.
 *
 * Shared locks and permits are released at once there. If a transaction waits for a lock while somebody waits
 * for it, it throws DEADLOCK after one to three seconds. A cycle with a row lock lasts until a timeout if the
 * waiting transaction is your library's, or runs above read committed.
 *
 * Half an hour after a lock has expired, its fence can no longer tell, so the holder's writes throw LOCK_LOST.
 *
 * After LOCK_ENGINE_UNAVAILABLE with the outcome `unknown`, the lock may remain held until it expires.
 */
export interface Locks extends AsyncDisposable {
  readonly engine: LockEngine
  readonly [INTERNALS]: { readonly log: Log }
  /**
   * Waits for the exclusive lock. Several names are acquired in ascending order, so that two callers cannot
   * deadlock. The writes of the calling function, and of whatever it calls, are fenced until the release.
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
   * A paused process can outlive its lock. Each write and each transaction inside `work` is therefore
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
   * Like `acquire`, but without waiting. Returns undefined if the lock has a holder or a waiter.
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
