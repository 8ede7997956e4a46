import { HoldfastError, isHoldfastError } from '../../core/errors/errors.ts'
import type { Statement } from './engine.ts'

/**
 * Adds to an error the name of the public function that queued the failed write. The write fails after that
 * function has returned, so nothing else shows where it came from.
 */
export function nameCall(error: unknown, write: Statement | undefined): unknown {
  if (write?.call === undefined || !isHoldfastError(error, 'STATEMENT_FAILED')) return error
  return new HoldfastError('STATEMENT_FAILED', { ...error.details, call: write.call }, { cause: error.cause })
}
