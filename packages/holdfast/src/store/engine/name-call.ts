import { HoldfastError, isHoldfastError } from '../../core/errors/errors.ts'
import type { Statement } from './engine.ts'

/** A queued write fails after its call has returned, so only the error itself can say which call that was. */
export function nameCall(error: unknown, write: Statement | undefined): unknown {
  if (write?.call === undefined || !isHoldfastError(error, 'STATEMENT_FAILED')) return error
  return new HoldfastError('STATEMENT_FAILED', { ...error.details, call: write.call }, { cause: error.cause })
}
