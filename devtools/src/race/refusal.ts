/**
 * The SQLSTATE classes of refusals. A refusal is the rejection of a valid statement, such as a unique
 * violation or a serialization failure. The statement has no effect, so the data stays consistent.
 */
const REFUSING_CLASSES = new Set([
  '22', // data exception, such as a number out of range
  '23', // integrity constraint: unique, check, foreign key, not null, exclusion
  '40', // transaction rollback: serialization failure
  '44', // with check option
  '55', // not in prerequisite state: NOWAIT, lock_timeout
  'P0', // raised by a function or trigger
])

const DEADLOCK = '40P01'

/** The maximum number of library errors to unwrap to reach the driver's error. */
const DEPTH_MAX = 5

/**
 * True for errors such as a unique violation or a serialization failure. False for a deadlock, which the
 * search reports as a finding.
 */
export function isDatabaseRefusal(error: unknown): boolean {
  if (typeof error !== 'object' || error === null) return false
  const { code, deadlock } = error as Record<string, unknown>
  if (deadlock === true || code === DEADLOCK) return false
  if (typeof code !== 'string') return false
  return /^[0-9A-Z]{5}$/.test(code) && REFUSING_CLASSES.has(code.slice(0, 2))
}

/**
 * True for a refusal by the database, and for a Holdfast error with the outcome `not-applied`, such as a
 * version conflict. Also checks errors that a library has wrapped.
 */
export function isRefusal(error: unknown, depth = 0): boolean {
  if (typeof error !== 'object' || error === null || depth > DEPTH_MAX) return false
  const { code, outcome, deadlock } = error as Record<string, unknown>
  if (deadlock === true) return false
  if (outcome === 'not-applied' && typeof code === 'string') return code !== 'DEADLOCK'
  if (isDatabaseRefusal(error)) return true
  return wrappedErrors(error).some((inner) => isRefusal(inner, depth + 1))
}

/**
 * HTTP statuses that ask the client to retry: Conflict, Precondition Failed, Locked, Too Early, Too Many
 * Requests and Service Unavailable.
 */
const TRY_AGAIN = new Set([409, 412, 423, 425, 429, 503])

/** True for an HTTP response or status code that asks the client to retry. */
export function isRefusingResponse(value: unknown): boolean {
  return TRY_AGAIN.has(typeof value === 'number' ? value : (httpStatusOf(value) ?? 0))
}

/** Returns the status of a returned HTTP response, or undefined for other values. */
export function httpStatusOf(value: unknown): number | undefined {
  if (typeof value !== 'object' || value === null) return undefined
  const { status, statusCode } = value as Record<string, unknown>
  return [status, statusCode].find((one): one is number => typeof one === 'number' && one >= 100 && one < 600)
}

/** True if the error, or an error that it wraps, has one of these SQLSTATEs. */
export function hasSqlState(error: unknown, states: readonly string[], depth = 0): boolean {
  if (typeof error !== 'object' || error === null || depth > DEPTH_MAX) return false
  const { code } = error as { code?: unknown }
  if (typeof code === 'string' && states.includes(code)) return true
  return wrappedErrors(error).some((inner) => hasSqlState(inner, states, depth + 1))
}

/** Returns the fields in which libraries store the original error. */
function wrappedErrors(error: object): unknown[] {
  const { cause, driverError, original } = error as Record<string, unknown>
  return [cause, driverError, original]
}
