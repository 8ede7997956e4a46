/** Tells a timestamp that only says when a row was written from one that holds data, such as an expiry. Pure. */

/** Two calls that overlap write their times within this span. */
const DRIFT_MS = 10_000
const UNITS_MS: Readonly<Record<string, number>> = { s: 1_000, min: 60_000, h: 3_600_000, d: 86_400_000 }

/**
 * True if both values are about the same time, or if one is the present and the other an earlier time.
 * @param isBookkeeping lets NULL count as an earlier time. In other columns, as in `deleted_at`, NULL is a state.
 */
export function isTimeDrift(is: unknown, instead: unknown, isBookkeeping: boolean): boolean {
  const [one, other] = [is, instead].map((value) =>
    value === null && isBookkeeping ? Number.NEGATIVE_INFINITY : offsetMsOf(value),
  )
  if (one === undefined || other === undefined) return false
  return Math.abs(one - other) <= DRIFT_MS || Math.abs(Math.max(one, other)) <= DRIFT_MS
}

/** Returns the distance from the present, for a timestamp or for a placeholder such as `<now + 30 d>`. */
export function offsetMsOf(value: unknown): number | undefined {
  if (typeof value !== 'string') return undefined
  const [placeholder, sign = '+', amount = '0', unit = 's'] =
    /^<now(?: ([+-]) ([\d.]+) (\w+))?>$/.exec(value) ?? []
  if (placeholder !== undefined) return Number(sign + amount) * (UNITS_MS[unit] as number)
  const atMs = /^\d{4}-\d\d-\d\d[T ]\d\d:/.test(value) ? Date.parse(value) : Number.NaN
  return Number.isNaN(atMs) ? undefined : atMs - Date.now()
}
