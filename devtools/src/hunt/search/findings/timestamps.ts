/**
 * Distinguishes timestamps that only record when a row was written from meaningful ones, such as an expiry date. Pure.
 */

/** If two concurrent calls each store the current time, the values are assumed to differ by at most this much. */
const DRIFT_MS = 10_000
const UNITS_MS: Readonly<Record<string, number>> = { s: 1_000, min: 60_000, h: 3_600_000, d: 86_400_000 }

/**
 * True if two timestamps differ harmlessly. Either they are close together, or the later one is the current time, as
 * when only one of two runs has refreshed the column.
 * @param isBookkeeping true for a column such as `updated_at`, where NULL just counts as an old time. In a column such
 *   as `deleted_at`, NULL has a meaning, so the difference matters.
 */
export function isTimeDrift(is: unknown, instead: unknown, isBookkeeping: boolean): boolean {
  const [one, other] = [is, instead].map((value) =>
    value === null && isBookkeeping ? Number.NEGATIVE_INFINITY : offsetMsOf(value),
  )
  if (one === undefined || other === undefined) return false
  return Math.abs(one - other) <= DRIFT_MS || Math.abs(Math.max(one, other)) <= DRIFT_MS
}

/**
 * Returns the milliseconds from now until a timestamp, or until a placeholder such as `<now + 30 d>`. Returns undefined
 * for any other value.
 */
export function offsetMsOf(value: unknown): number | undefined {
  if (typeof value !== 'string') return undefined
  const [placeholder, sign = '+', amount = '0', unit = 's'] =
    /^<now(?: ([+-]) ([\d.]+) (\w+))?>$/.exec(value) ?? []
  if (placeholder !== undefined) return Number(sign + amount) * (UNITS_MS[unit] as number)
  const atMs = /^\d{4}-\d\d-\d\d[T ]\d\d:/.test(value) ? Date.parse(value) : Number.NaN
  return Number.isNaN(atMs) ? undefined : atMs - Date.now()
}
