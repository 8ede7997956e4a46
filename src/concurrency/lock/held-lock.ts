import type { FencedLock } from '../../primitives/fence/fence.ts'
import type { LockMode } from './engine.ts'

/** A lock that is held, and renewed until it is released. `await using lock = …` releases it. */
export interface HeldLock extends AsyncDisposable {
  readonly name: string
  readonly mode: LockMode
  readonly token: bigint
  /** Unique for each `acquire` call. By default it contains the host, the process id and a counter. */
  readonly holder: string
  /** The time to live that the engine granted. If the holder is killed, the lock expires after this time. */
  readonly ttlMs: number
  /**
   * Fires with LOCK_LOST when the lock is lost or released. If renewals fail, it fires at least a tenth of
   * `ttlMs` before the lock can expire on the server. In a paused process the signal fires late, so only
   * a fence protects writes.
   */
  readonly signal: AbortSignal
  /** The time until which the holder can use the lock, on the monotonic clock. Each renewal extends it. */
  readonly usableUntilMs: number
  /** Returns false after the deadline, even if no timer has fired yet. */
  isHeld(): boolean
  /**
   * Releases the lock and returns whether it was still held. Further calls return the same result. If an exclusive lock
   * was acquired inside a transaction, other callers get it only after that transaction has ended.
   * @throws LOCK_ENGINE_UNAVAILABLE, LOCK_ENGINE_UNUSABLE: the lock may remain held until it expires
   */
  release(): Promise<boolean>
}

/** A lock with one holder at a time. Each new holder gets a higher token, so the lock works with `fence`. */
export interface ExclusiveLock extends HeldLock, FencedLock {
  readonly mode: 'exclusive'
}

/** A lock that several readers can hold together. `fence` does not accept it. */
export interface SharedLock extends HeldLock {
  readonly mode: 'shared'
}

/** One permit of a semaphore. `fence` does not accept it. */
export interface SemaphorePermit extends HeldLock {
  readonly mode: 'semaphore'
}

/** Several exclusive locks that are held together. `fence(hf, tx, set.locks)` checks all their tokens. */
export interface LockSet extends AsyncDisposable {
  /** Sorted by name, which is the order in which they were acquired. */
  readonly locks: readonly ExclusiveLock[]
  /** Fires as soon as any of the locks is lost or released. */
  readonly signal: AbortSignal
  isHeld(): boolean
  /** Releases all locks. Returns true if all of them were still held. */
  release(): Promise<boolean>
}
