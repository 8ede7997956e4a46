import { HoldfastError, isHoldfastError, isPermanent } from '../core/errors.ts'

/**
 * Returns an error that names the broker, with its address if that is known, and the reason. Returns errors that already
 * name it, and those that waiting cannot fix, unchanged.
 */
export function brokerUnavailable(broker: string, cause: unknown): Error {
  if (isHoldfastError(cause, 'BROKER_UNAVAILABLE') || isPermanent(cause)) return cause as Error
  const reason = reasonOf(cause)
  return new HoldfastError('BROKER_UNAVAILABLE', { broker, ...(reason !== '' && { reason }) }, { cause })
}

/** Node reports a host with several addresses as one AggregateError without a message. */
function reasonOf(cause: unknown): string {
  if (cause instanceof AggregateError) return cause.errors.map(reasonOf).join('; ')
  if (cause instanceof Error) return cause.message
  return cause === undefined ? '' : String(cause)
}
