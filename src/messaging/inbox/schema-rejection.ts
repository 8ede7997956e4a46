/**
 * An event that the consumer's schema rejects may be valid for the next deploy. It is therefore retried like any
 * failure, and keeps its place among the events of its key. Other invalid messages become dead letters at once.
 */
import { errorText } from '../../core/errors/error-text.ts'
import { HoldfastError, isHoldfastError } from '../../core/errors/errors.ts'

const rejections = new WeakSet<object>()

export function schemaRejection(cause: unknown): HoldfastError {
  const error = new HoldfastError('MESSAGE_INVALID', { reason: errorText(cause) }, { cause })
  rejections.add(error)
  return error
}

export function isPermanentlyInvalid(error: unknown): boolean {
  return isHoldfastError(error, 'MESSAGE_INVALID') && !rejections.has(error)
}
