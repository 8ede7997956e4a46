import type { FencedLock } from '../fence/fence.ts'
import type { LockMode } from './engine.ts'

/** A lock that is held, and renewed until it is released. `await using lock = …` releases it. */
export interface HeldLock extends AsyncDisposable {
  readonly name: string
  readonly mode: LockMode
  readonly token: bigint
  /** Unique per acquire: host, process and a number. */
  readonly holder: string
  /** The time to live that the engine granted. A killed holder's lock is free after it. */
  readonly ttlMs: number
  /**
   * Fires with LOCK_LOST if the lock is lost or released, and always a tenth of `ttlMs` before it can expire at the engine.
   * Timers of a process that was paused fire late. Only `fence` refuses the writes of such a process.
   */
  readonly signal: AbortSignal
  /** The deadline on the monotonic clock up to which the lock is used; moves with each renewal. */
  readonly usableUntilMs: number
  /** Returns false after the deadline, even if no timer has fired yet. */
  isHeld(): boolean
  /**
   * Releases the lock and returns whether it was still held. Further calls return the same result.
   * @throws LOCK_ENGINE_UNAVAILABLE, LOCK_ENGINE_UNUSABLE: the lock may remain held until it expires
   */
  release(): Promise<boolean>
}

/** Has one holder at a time, so its token orders the holders and `fence` accepts it. */
export interface ExclusiveLock extends HeldLock, FencedLock {
  readonly mode: 'exclusive'
}

/** Held together with other readers. `fence` does not accept it. */
export interface SharedLock extends HeldLock {
  readonly mode: 'shared'
}

/** One of the permits of a semaphore. `fence` does not take it. */
export interface SemaphorePermit extends HeldLock {
  readonly mode: 'semaphore'
}

/** Several exclusive locks, held together. `fence(tx, set.locks)` presents them all. */
export interface LockSet extends AsyncDisposable {
  /** In the order in which they were acquired: ascending by name. */
  readonly locks: readonly ExclusiveLock[]
  /** Fires with the first of the locks' signals. */
  readonly signal: AbortSignal
  isHeld(): boolean
  /** Releases all. True when all were still held. */
  release(): Promise<boolean>
}
