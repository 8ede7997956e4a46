/**
 * Sorts the results of queries without ORDER BY, so that a schedule always has the same outcome. PostgreSQL
 * usually returns such rows in their physical order, which depends on the updates of all earlier schedules.
 */
import type { SqlCatalog } from '../../sql/catalog.ts'
import { aggregatedColumns, isUnordered } from '../../sql/row-order.ts'
import { wallClock } from '../scheduler/real-time.ts'

export interface Ordering {
  catalog(): SqlCatalog
  /**
   * True if the number is a generated id. Such ids depend on the order of the inserts, so rows are sorted by
   * their other values first.
   */
  isGeneratedId(value: number): boolean
}

/** Results with more rows than this are not sorted. */
const ROWS_MAX = 10_000
const DAY_MS = 86_400_000

/** If the query does not define an order, sorts its rows and its aggregated arrays in place. */
export function sortUnordered(text: string, answer: unknown, ordering: Ordering): void {
  const { rows, fields = [] } = (answer ?? {}) as {
    readonly rows?: Record<string, unknown>[]
    readonly fields?: readonly { name: string }[]
  }
  if (!Array.isArray(rows) || rows.length === 0 || rows.length > ROWS_MAX) return
  const aggregated = aggregatedColumns(text, fields.length)
  if ((rows.length < 2 && aggregated.length === 0) || !isUnordered(text, ordering.catalog())) return
  for (const at of aggregated) {
    for (const row of rows) {
      const list = row[Array.isArray(row) ? at : (fields[at]?.name ?? '')]
      if (Array.isArray(list)) sort(list, ordering)
    }
  }
  sort(rows, ordering)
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
      const significant = values.filter((one) => !variesBetweenRuns(one))
      const others = values.filter(variesBetweenRuns)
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
