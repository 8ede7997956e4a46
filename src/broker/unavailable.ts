import { HoldfastError, isHoldfastError, isPermanent } from '../core/errors.ts'

/**
 * Wraps `cause` in a BROKER_UNAVAILABLE error that names the broker and the reason. Returns `cause` unchanged
 * if it already has that code or is a permanent error.
 */
export function brokerUnavailable(broker: string, cause: unknown): Error {
  if (isHoldfastError(cause, 'BROKER_UNAVAILABLE') || isPermanent(cause)) return cause as Error
  const reason = describeCause(cause)
  return new HoldfastError('BROKER_UNAVAILABLE', { broker, ...(reason !== '' && { reason }) }, { cause })
}

/**
 * Returns an error's message. If connecting fails for all addresses of a host, Node throws an AggregateError
 * with an empty message, so the inner messages are used.
 */
function describeCause(cause: unknown): string {
  if (cause instanceof AggregateError) return cause.errors.map(describeCause).join('; ')
  if (cause instanceof Error) return cause.message
  return cause === undefined ? '' : String(cause)
}
