import { HoldfastError, isHoldfastError } from '../errors/errors.ts'

/**
 * Returns a copy of a validation error that names the index of the invalid item in a list. Returns undefined for any
 * other error.
 */
export function invalidAtIndex(error: unknown, index: number): HoldfastError | undefined {
  if (!isHoldfastError(error, 'PAYLOAD_INVALID') && !isHoldfastError(error, 'CONFIG_INVALID'))
    return undefined
  const { cause } = error
  const details = { ...error.details, subject: `${error.details.subject} at index ${index}` }
  return new HoldfastError(error.code, details as never, cause === undefined ? {} : { cause })
}
