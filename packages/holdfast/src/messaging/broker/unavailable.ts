import { HoldfastError, isHoldfastError, isPermanent } from '../../core/errors/errors.ts'

/** Wraps `cause` in BROKER_UNAVAILABLE, unless it already has that code or is a permanent error. */
export function brokerUnavailable(broker: string, cause: unknown): Error {
  if (isHoldfastError(cause, 'BROKER_UNAVAILABLE') || isPermanent(cause)) return cause as Error
  const reason = describeCause(cause)
  return new HoldfastError('BROKER_UNAVAILABLE', { broker, ...(reason !== '' && { reason }) }, { cause })
}

/** Unwraps an AggregateError, because Node leaves its message empty after a failed connection attempt. */
function describeCause(cause: unknown): string {
  if (cause instanceof AggregateError) return cause.errors.map(describeCause).join('; ')
  if (cause instanceof Error) return cause.message
  return cause === undefined ? '' : String(cause)
}
