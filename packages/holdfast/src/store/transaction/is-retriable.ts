import { isHoldfastError } from '../../core/errors/errors.ts'

const RETRIABLE: ReadonlySet<string> = new Set(['SERIALIZATION_FAILURE', 'DEADLOCK', 'STORE_BUSY'])

/**
 * Returns whether a retry of the whole transaction may succeed. Follows the chain of `cause`, because an
 * application may wrap the database's error. The first HoldfastError in the chain decides. For example,
 * ROW_LOCKED is not retried even if its cause is STORE_BUSY.
 */
export function isRetriable(error: unknown): boolean {
  for (let e = error, depth = 0; e instanceof Error && depth < 8; e = e.cause, depth++) {
    if (isHoldfastError(e)) return RETRIABLE.has(e.code)
  }
  return false
}
