import { HoldfastError, isHoldfastError } from '../../core/errors/errors.ts'
import { systemClock } from '../../core/time/clock.ts'
import { within } from '../../core/time/timer.ts'

const reason = 'the server did not reply in time'

/**
 * Waits up to `ms` for the promise, then rejects with STORE_UNAVAILABLE. The timeout does not cancel the
 * request, so its outcome is unknown.
 */
export function awaitReply<T>(ms: number, promise: Promise<T>): Promise<T> {
  return within(
    systemClock,
    ms,
    promise,
    () => new HoldfastError('STORE_UNAVAILABLE', { reason }, { outcome: 'unknown' }),
  )
}

/** Returns whether the error is the timeout of `awaitReply`. */
export function isLateReply(error: unknown): boolean {
  return isHoldfastError(error, 'STORE_UNAVAILABLE') && error.details.reason === reason
}
