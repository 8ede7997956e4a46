import { systemClock } from '../core/clock.ts'
import { HoldfastError, isHoldfastError } from '../core/errors.ts'
import { within as withinOn } from '../core/timer.ts'

const reason = 'the server did not reply in time'

/** Rejects if `promise` does not settle within `ms`. The call itself continues, so its outcome is unknown. */
export function awaitReply<T>(ms: number, promise: Promise<T>): Promise<T> {
  return withinOn(
    systemClock,
    ms,
    promise,
    () => new HoldfastError('STORE_UNAVAILABLE', { reason }, { outcome: 'unknown' }),
  )
}

/** Returns whether `within` threw the error because its time had passed. */
export function isLateReply(error: unknown): boolean {
  return isHoldfastError(error, 'STORE_UNAVAILABLE') && error.details.reason === reason
}
