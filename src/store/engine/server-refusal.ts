/**
 * Determines what an error from the server proves about the server's state, and about the outcome of a COMMIT
 * or of an autocommit statement.
 */

import { HoldfastError, isHoldfastError } from '../../core/errors/errors.ts'
import { isError } from '../../core/errors/thrown.ts'

/**
 * True if the server has run out of disk space, memory or another resource, and has kept the session. It has then rolled back:
 * once a commit is in its log, PostgreSQL can only report a failure by ending the session. If the server's
 * messages are not in English, the error's severity is translated too, so this returns false and the outcome
 * stays unknown.
 */
export function hasRolledBack(driverError: unknown): boolean {
  const { code, severity } = Object(driverError)
  return severity === 'ERROR' && typeof code === 'string' && code.startsWith('53')
}

/** True if a cancel request or `statement_timeout` has stopped the statement, which neither can do once it commits. */
export function isCancelled(driverError: unknown): boolean {
  const { code, severity } = Object(driverError)
  return severity === 'ERROR' && code === '57014'
}

/**
 * True unless the error shows that its session has survived. An error that ends the session says nothing about a write
 * that may have committed, whatever its code: Pgpool-II and Supavisor report a lost server as XX000, and the code of
 * a PANIC depends on the error of the disk.
 *
 * Only the server translates the severity. It ends a session with the codes of an outage, an internal error or a
 * file's permissions, so the code decides in that case. A function can raise any code, and never ends the session.
 */
export function mayHaveEndedSession(driverError: unknown): boolean {
  const { code, severity, routine } = Object(driverError)
  if (severity === 'FATAL' || severity === 'PANIC') return true
  if (routine === 'exec_stmt_raise') return false
  return (severity === 'ERROR' ? /^XX000/ : /^(?:XX|F0|42501|42809)/).test(code)
}

/**
 * True if the server has sent this error. Otherwise it comes from the socket, the driver or a library. The errors of
 * Prisma 8 have a severity too, but no SQLSTATE.
 */
export function isFromServer(driverError: unknown): boolean {
  const { code, severity } = Object(driverError)
  return severity !== undefined && (code === undefined || /^[\dA-Z]{5}$/.test(code))
}

/** @public The build copies this list into the Python package. */
export const TOO_SLOW_STATES: readonly string[] = ['25P03', '25P04']

/** Returns true if PostgreSQL has ended the connection because this transaction exceeded a timeout. */
export function isTooSlow(error: unknown): boolean {
  for (let e = error, depth = 0; isError(e) && depth < 8; e = e.cause, depth++)
    if (TOO_SLOW_STATES.includes((e as { code?: string }).code ?? '')) return true
  return false
}

/**
 * The SQLSTATEs of a server that is read-only, or is out of disk space or memory. Memory includes the slots for
 * prepared transactions.
 * @public The build copies this list into the Python package.
 */
export const REFUSAL_STATES: readonly string[] = ['25006', '53100', '53200']

const SQLITE_FULL = 13

/** True if the error says that the database still responds, but accepts no writes for now. */
export function refusesWrites(error: unknown): error is HoldfastError {
  if (!isHoldfastError(error, 'STORE_UNAVAILABLE')) return false
  const { cause } = error
  return REFUSAL_STATES.includes(Object(cause).code) || isReadOnly(cause) || isFull(cause)
}

/** True if SQLite's disk is full. Each driver has its own field for the result code. */
export function isFull(driverError: unknown): boolean {
  const { code, rawCode, errcode } = Object(driverError)
  return code === 'SQLITE_FULL' || (rawCode ?? errcode) === SQLITE_FULL
}

/** True if PostgreSQL is read-only. A standby rejects a serializable transaction even before its first write. */
export function isReadOnly(driverError: unknown): boolean {
  const { code, message } = Object(driverError)
  return code === '25006' || (code === '0A000' && /hot standby/.test(message))
}

export function readOnlyServer(cause: unknown): HoldfastError {
  const reason = 'PostgreSQL rejects writes: the server is a standby, or read-only by default'
  return new HoldfastError('STORE_UNAVAILABLE', { reason }, { cause })
}
