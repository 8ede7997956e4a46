/**
 * Rows of a query without ORDER BY come in any order, and PostgreSQL's choice depends on all earlier schedules: where an update
 * found room for the new version of a row. The tasks get such rows sorted, so that a schedule ends in the same way every time.
 */
import { covered } from './remedy/plain-select.ts'
import { wallClock } from './virtual.ts'

export interface Ordering {
  /** Views that sort their rows, in lower case and without their schemas. */
  readonly sortedViews: ReadonlySet<string>
  /** Generated ids tell the order of the inserts, which says nothing about the query. */
  isGeneratedId(value: number): boolean
}

/** Longer answers are left as they are. */
const ROWS_MAX = 10_000
const DAY_MS = 86_400_000
const SET_FUNCTION =
  /\bfrom\s+(only\s+)?[\w".]+\s*\(|\bfrom\s*\(|\bwith\s+ordinality\b|^\s*select\s+\w+\s*\([^)]*\)\s*$/i

/** Whether the order of the rows says nothing. */
export function isUnordered(text: string, { sortedViews }: Ordering): boolean {
  const bare = covered(text)
  if (/\border\s+by\b/i.test(bare)) return false
  if (/^\s*(update|delete)\b[\s\S]*\breturning\b/i.test(bare)) return true
  if (!/^\s*select\b[\s\S]*\bfrom\b/i.test(bare) || SET_FUNCTION.test(bare)) return false
  if (sortedViews.size === 0) return true
  return !(bare.match(/\w+/g) ?? []).some((word) => sortedViews.has(word.toLowerCase()))
}

/** Sorts the rows of an answer in place if the query does not, and the lists that it aggregates. */
export function sortUnordered(text: string, answer: unknown, ordering: Ordering): void {
  const { rows } = (answer ?? {}) as { readonly rows?: unknown[] }
  if (!Array.isArray(rows) || rows.length === 0 || rows.length > ROWS_MAX) return
  const aggregates = /\b(array|json|jsonb)_agg\s*\(/i.test(text)
  if ((rows.length < 2 && !aggregates) || !isUnordered(text, ordering)) return
  if (aggregates) for (const row of rows) sortLists(row, ordering)
  sort(rows, ordering)
}

function sortLists(value: unknown, ordering: Ordering): void {
  if (typeof value !== 'object' || value === null) return
  for (const item of Object.values(value)) sortLists(item, ordering)
  if (Array.isArray(value)) sort(value, ordering)
}

function sort(items: unknown[], { isGeneratedId }: Ordering): void {
  const tellsNothing = (value: unknown): boolean =>
    (typeof value === 'number' && isGeneratedId(value)) ||
    (value instanceof Date && Math.abs(value.getTime() - wallClock()) < DAY_MS) ||
    (typeof value === 'string' &&
      (/^[\da-f]{8}(-[\da-f]{4}){3}-/i.test(value) || isGeneratedId(Number(value))))
  const keys = new Map(
    items.map((item) => {
      const values =
        typeof item === 'object' && item !== null && !(item instanceof Date) ? Object.values(item) : [item]
      const [telling, others] = [values.filter((one) => !tellsNothing(one)), values.filter(tellsNothing)]
      return [item, [...telling, ...others].map(keyOf)]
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
