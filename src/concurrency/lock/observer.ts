/**
 * Lets an election notice that the lock engine is down. The observer receives the result of each attempt to
 * acquire or renew a lock. Failures go to the observer instead of the log.
 */
export interface LockObserver {
  succeeded(): void
  failed(error: unknown): void
}

/** The private option of `acquire` that takes a `LockObserver`. */
export const LOCK_OBSERVER = Symbol('lock observer')
