/**
 * Sorts the results of queries without ORDER BY, so that a schedule always has the same outcome. PostgreSQL
 * usually returns such rows in their physical order, which depends on the updates of all earlier schedules.
 */
import { maskLiterals } from '../../sql/sql-text.ts'
import { wallClock } from '../scheduler/real-time.ts'

export interface Ordering {
  /** The views with an ORDER BY, as lowercase names without the schema. */
  readonly sortedViews: ReadonlySet<string>
  /**
   * True if the number is a generated id. Such ids depend on the order of the inserts, so rows are sorted by
   * their other values first.
   */
  isGeneratedId(value: number): boolean
}

/** Results with more rows than this are not sorted. */
const ROWS_MAX = 10_000
const DAY_MS = 86_400_000
const SET_FUNCTION = /\bfrom\s+(only\s+)?[\w".]+\s*\(|\bwith\s+ordinality\b|^\s*select\s+\w+\s*\([^)]*\)\s*$/i
/**
 * Matches queries with an implicit row order, such as VALUES or `unnest`. Applications rely on that order.
 */
const LISTED = /\b(values|unnest|generate_series|jsonb?_array_elements\w*)\s*\(|\b(union\s+all|recursive)\b/i
/** Matches `ORDER BY … LIMIT 1` at the end of a subquery. This clause does not sort the outer query. */
const FIRST_ROW = /\border\s+by\b[^()]*\blimit\s+1\s*\)/gi

/** True if the statement does not define the order of its rows. */
function isUnordered(text: string, { sortedViews }: Ordering): boolean {
  const bare = maskLiterals(text)
  if (/\border\s+by\b/i.test(bare.replace(FIRST_ROW, ')'))) return false
  if (/^\s*(update|delete)\b[\s\S]*\breturning\b/i.test(bare)) return true
  if (!/^\s*(select|with)\b[\s\S]*\bfrom\b/i.test(bare) || SET_FUNCTION.test(bare) || LISTED.test(bare))
    return false
  if (sortedViews.size === 0) return true
  return !(bare.match(/\w+/g) ?? []).some((word) => sortedViews.has(word.toLowerCase()))
}

/** If the query does not define an order, sorts its rows and its aggregated arrays in place. */
export function sortUnordered(text: string, answer: unknown, ordering: Ordering): void {
  const { rows, fields = [] } = (answer ?? {}) as {
    readonly rows?: Record<string, unknown>[]
    readonly fields?: readonly { name: string }[]
  }
  if (!Array.isArray(rows) || rows.length === 0 || rows.length > ROWS_MAX) return
  const aggregates = /\b(array|json|jsonb)_agg\s*\(/i.test(text)
  if ((rows.length < 2 && !aggregates) || !isUnordered(text, ordering)) return
  for (const at of aggregates ? aggregatedColumns(maskLiterals(text), fields.length) : []) {
    for (const row of rows) {
      const list = row[Array.isArray(row) ? at : (fields[at]?.name ?? '')]
      if (Array.isArray(list)) sort(list, ordering)
    }
  }
  sort(rows, ordering)
}

const AGGREGATED = /^\s*(coalesce\s*\(\s*|\(\s*select\s+)*(array|json|jsonb)_agg\s*\(/i

/** Finds the columns built by `array_agg` and similar functions. Only those arrays may be sorted. */
function aggregatedColumns(bare: string, count: number): number[] {
  const items: string[] = []
  let depth = 0
  for (const [token] of bare.matchAll(/"[^"]*"|\w+|\W/g)) {
    if (token === '(' || token === '[') depth += 1
    if (token === ')' || token === ']') depth -= 1
    const word = depth === 0 ? token.toLowerCase() : ''
    if (word === 'from') break
    if (word === (items.length === 0 ? 'select' : ',')) items.push('')
    else if (items.length > 0) items[items.length - 1] += token
  }
  // A `*` expands to an unknown number of columns, so count from the side of the list that has no `*`.
  const hasStar = (some: string[]): boolean => some.some((item) => /\*\s*$/.test(item))
  return items.flatMap((item, at) => {
    if (!AGGREGATED.test(item)) return []
    if (!hasStar(items.slice(0, at))) return at
    return hasStar(items.slice(at)) ? [] : count - items.length + at
  })
}

function sort(items: unknown[], { isGeneratedId }: Ordering): void {
  const variesBetweenRuns = (value: unknown): boolean =>
    (typeof value === 'number' && isGeneratedId(value)) ||
    (value instanceof Date && Math.abs(value.getTime() - wallClock()) < DAY_MS) ||
    (typeof value === 'string' &&
      (/^[\da-f]{8}(-[\da-f]{4}){3}-/i.test(value) || isGeneratedId(Number(value))))
  const keys = new Map(
    items.map((item) => {
      const values =
        typeof item === 'object' && item !== null && !(item instanceof Date) ? Object.values(item) : [item]
      const [significant, others] = [
        values.filter((one) => !variesBetweenRuns(one)),
        values.filter(variesBetweenRuns),
      ]
      return [item, [...significant, ...others].map(keyOf)]
    }),
  )
  items.sort((a, b) => compare(keys.get(a) ?? [], keys.get(b) ?? []))
}

function keyOf(value: unknown): string | number {
  if (typeof value === 'number') return value
  if (typeof value === 'string') return value
  return JSON.stringify(value, (_, item) => (typeof item === 'bigint' ? `${item}` : item)) ?? ''
}

function compare(a: readonly (string | number)[], b: readonly (string | number)[]): number {
  for (const [at, one] of a.entries()) {
    const other = b[at]
    if (one === other || other === undefined) continue
    if (typeof one !== typeof other) return typeof one === 'number' ? -1 : 1
    return one < other ? -1 : 1
  }
  return 0
}
