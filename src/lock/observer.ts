/**
 * Is notified of each attempt to acquire or renew a lock. These attempts are retried internally, so callers
 * normally do not see them fail. An election uses this observer to report that the lock engine is down.
 * If a lock has an observer, its failures are not logged.
 */
export interface LockObserver {
  succeeded(): void
  failed(error: unknown): void
}

/** The private option of `acquire` that takes a `LockObserver`. */
export const LOCK_OBSERVER = Symbol('lock observer')
