/**
 * Receives the result of each request and renewal of one lock. Failures go to the observer instead of the
 * log. Requests and renewals are retried internally, so an election candidate could not otherwise report an
 * outage.
 */
export interface LockObserver {
  succeeded(): void
  failed(error: unknown): void
}

/** The private option of `acquire` that takes a `LockObserver`. */
export const LOCK_OBSERVER = Symbol('lock observer')
