import { errorText } from '../../core/errors/error-text.ts'
import { HoldfastError, isHoldfastError, isPermanent } from '../../core/errors/errors.ts'

/** Wraps `cause` in BROKER_UNAVAILABLE, unless it already says what is unavailable, or is permanent. */
export function brokerUnavailable(broker: string, cause: unknown): Error {
  if (isHoldfastError(cause, 'BROKER_UNAVAILABLE') || isPermanent(cause)) return cause as Error
  if (isHoldfastError(cause, 'DESTINATION_UNAVAILABLE') || isHoldfastError(cause, 'GROUP_TAKEN')) return cause
  const reason = errorText(cause ?? '')
  return new HoldfastError('BROKER_UNAVAILABLE', { broker, ...(reason !== '' && { reason }) }, { cause })
}

export function destinationUnavailable(
  broker: string,
  destination: string,
  reason: string,
  options: ErrorOptions = {},
): Error {
  return new HoldfastError('DESTINATION_UNAVAILABLE', { broker, destination, reason }, options)
}

export function missingDestination(broker: string, destination: string): Error {
  return destinationUnavailable(
    broker,
    destination,
    'it does not exist; create it, or set the createTopics option',
  )
}
