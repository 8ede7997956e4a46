import { isHoldfastError } from '../core/errors.ts'

const RETRIABLE: ReadonlySet<string> = new Set(['SERIALIZATION_FAILURE', 'DEADLOCK', 'STORE_BUSY'])

/**
 * Returns whether the database states that a retry of the whole transaction may succeed. An error of the application may
 * have such an error as its `cause`. The outermost error of Holdfast decides: a lock that was not granted is not retried
 * because the SQLite file was busy.
 */
export function isRetriable(error: unknown): boolean {
  for (let e = error, depth = 0; e instanceof Error && depth < 8; e = e.cause, depth++) {
    if (isHoldfastError(e)) return RETRIABLE.has(e.code)
  }
  return false
}
