import { type Clock, systemClock } from './clock.ts'

/**
 * Exponential back-off: the delay starts at about `initialDelayMs` and doubles with each retry, up to
 * `maxDelayMs`.
 */
export interface Backoff {
  /** The delay before the first retry. It doubles with each retry after that. */
  readonly initialDelayMs: number
  /** The longest delay between two attempts. */
  readonly maxDelayMs: number
}

/**
 * Returns the delay before retry number `attempt`, which starts at 1. Uses "equal jitter". Half of the delay
 * is fixed, so a retry is never immediate. The other half is random, so competing clients spread out.
 *
 * @see Brooker, "Exponential Backoff and Jitter", AWS Architecture Blog, 2015
 */
export function backoffMs(attempt: number, backoff: Backoff, clock: Pick<Clock, 'random'>): number {
  const step = Math.min(backoff.maxDelayMs, backoff.initialDelayMs * 2 ** Math.min(attempt - 1, 30))
  return step / 2 + (step / 2) * clock.random()
}

/** 100 years, like any other wait. Infinity could not be stored. */
const RETRY_AFTER_MAX_MS = 3_155_760_000_000

/**
 * Returns the delay that an error asks for in its `retryAfterMs`, or 0. This delay overrides a shorter
 * back-off, even if it exceeds `maxDelayMs`. Errors are untyped, so the delay may also be text or a date.
 */
export function askedDelayMs(error: unknown): number {
  const { retryAfterMs = Object(error).details?.retryAfterMs } = Object(error)
  const isAmount = ['number', 'bigint', 'string'].includes(typeof retryAfterMs)
  const ms =
    retryAfterMs instanceof Date
      ? retryAfterMs.getTime() - systemClock.now()
      : Number(isAmount && retryAfterMs)
  return ms > 0 ? Math.min(ms, RETRY_AFTER_MAX_MS) : 0
}
