import { isHoldfastError } from '../core/errors/errors.ts'
import { retryHintOf } from '../core/errors/retry-hint.ts'
import { blame, type Evidence, type LostConnections, STORE_FAILURES } from '../primitives/callback/blame.ts'
import { isTooSlow } from '../store/engine/server-refusal.ts'

/**
 * Before the handler has begun, these errors mean that the database is busy, read-only or not yet migrated.
 * Afterwards, they count as failures of the handler.
 * @public The build copies this list into the Python package.
 */
export const OUTAGES_BEFORE_HANDLER: readonly string[] = [
  'SERIALIZATION_FAILURE',
  'DEADLOCK',
  'LOCK_TIMEOUT',
  'TRANSACTION_TIMEOUT',
  'SCHEMA_VERSION_MISMATCH',
  'STATEMENT_FAILED',
]

/** Decides whether a participant asks its caller to retry the call `key` without counting the attempt. */
export function isOutage(error: unknown, evidence: Evidence, losses: LostConnections, key: string): boolean {
  const code = isHoldfastError(error) ? error.code : ''
  if (code === 'TRANSACTION_ENDED') return false // a retry could report its partial commit as a success
  // Two errors must not count as lost connections: a timeout, which closes the connection although the
  // handler is at fault, and a busy SQLite file, which does not close it.
  const cause = code === 'TRANSACTION_TIMEOUT' && evidence.hasBegun ? 'callback' : blame(error, evidence)
  const losesOften = losses.record(key, cause === 'connection' && code !== 'STORE_BUSY')
  if (cause === 'connection') return !losesOften
  if (cause === 'store') return STORE_FAILURES.has(code) || OUTAGES_BEFORE_HANDLER.includes(code)
  if (retryHintOf(error) === 'unavailable') return true
  return STORE_FAILURES.has(code) && !isTooSlow(error) && !isTooSlow(evidence.connection?.lost)
}
