/**
 * Classes of SQLSTATEs by which a database declines a statement because of the data or of other transactions, and not because
 * the statement is wrong. The statement has no effect then, so nothing is corrupt.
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

/** The same in SQLite. Extended codes contain the primary one in their last byte. */
const [SQLITE_BUSY, SQLITE_CONSTRAINT] = [5, 19]

/** How many errors libraries put around the driver's error. */
const DEPTH_MAX = 5

/** True if this error of a statement is a refusal. A deadlock is not one: it is a finding. */
export function isDatabaseRefusal(error: unknown): boolean {
  if (typeof error !== 'object' || error === null) return false
  const { code, errcode, deadlock } = error as Record<string, unknown>
  if (deadlock === true || code === DEADLOCK) return false
  if (typeof errcode === 'number') return [SQLITE_BUSY, SQLITE_CONSTRAINT].includes(errcode & 0xff)
  if (typeof code !== 'string') return false
  if (code.startsWith('SQLITE_')) return /^SQLITE_(BUSY|CONSTRAINT)/.test(code)
  return /^[0-9A-Z]{5}$/.test(code) && REFUSING_CLASSES.has(code.slice(0, 2))
}

/**
 * True if the database or Holdfast declined the task: a refusal, or an error with the outcome `not-applied` such as a version
 * conflict. Looks into the errors of libraries.
 */
export function isRefusal(error: unknown, depth = 0): boolean {
  if (typeof error !== 'object' || error === null || depth > DEPTH_MAX) return false
  const { code, outcome, deadlock } = error as Record<string, unknown>
  if (deadlock === true) return false
  if (outcome === 'not-applied' && typeof code === 'string') return code !== 'DEADLOCK'
  if (isDatabaseRefusal(error)) return true
  return within(error).some((inner) => isRefusal(inner, depth + 1))
}

/** Statuses by which an HTTP handler asks the client to try again: conflict, precondition, locked, too early, too many, busy. */
const TRY_AGAIN = new Set([409, 412, 423, 425, 429, 503])

/** True for a returned HTTP response, or its status, that asks for another attempt. */
export function isRefusingResponse(value: unknown): boolean {
  return TRY_AGAIN.has(typeof value === 'number' ? value : (httpStatusOf(value) ?? 0))
}

/** Returns the status of a returned HTTP response, or undefined for other values. */
export function httpStatusOf(value: unknown): number | undefined {
  if (typeof value !== 'object' || value === null) return undefined
  const { status, statusCode } = value as Record<string, unknown>
  return [status, statusCode].find((one): one is number => typeof one === 'number' && one >= 100 && one < 600)
}

/** True if the database failed with one of these. Looks into the errors of libraries. */
export function hasSqlState(error: unknown, states: readonly string[], depth = 0): boolean {
  if (typeof error !== 'object' || error === null || depth > DEPTH_MAX) return false
  const { code } = error as { code?: unknown }
  if (typeof code === 'string' && states.includes(code)) return true
  return within(error).some((inner) => hasSqlState(inner, states, depth + 1))
}

/** The errors that an error of a library may contain. */
function within(error: object): unknown[] {
  const { cause, driverError, original } = error as Record<string, unknown>
  return [cause, driverError, original]
}
