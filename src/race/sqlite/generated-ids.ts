/**
 * Generated ids of SQLite. It uses the next number after the largest one, so ids resemble other numbers and are known only by
 * the columns that hold them.
 */
import { mapLeaves } from '../leaves.ts'
import { mark } from '../marks.ts'
import type { Row } from '../outcome.ts'

/** A table with the columns that the database fills by itself, and those that refer to such a column elsewhere. */
export interface TableIds {
  readonly name: string
  readonly own: readonly string[]
  readonly refs: readonly { readonly column: string; readonly table: string }[]
}

/** `order_id` refers to `order` or `orders`, even without a foreign key. */
export function refsByName(
  columns: readonly string[],
  tables: Iterable<string>,
): { readonly column: string; readonly table: string }[] {
  const byName = new Map([...tables].map((table) => [bareName(table), table]))
  return columns.flatMap((column) => {
    const [, stem] = /^(.+?)_?id$/i.exec(column) ?? []
    if (stem === undefined) return []
    const singular = stem.toLowerCase()
    const plurals = [singular, `${singular}s`, `${singular}es`, singular.replace(/y$/, 'ies')]
    const table = plurals.map((name) => byName.get(name)).find((found) => found !== undefined)
    return table === undefined ? [] : [{ column, table }]
  })
}

function bareName(table: string): string {
  return (table.split('.').at(-1) ?? table).replaceAll('"', '').toLowerCase()
}

export interface Marked {
  readonly rows: readonly Row[]
  /** Marks ids in a returned value: numbers whose name ends in `id`, such as `lastInsertRowid`, and long texts. */
  value(value: unknown): unknown
}

/** Marks the ids of rows that are not among those `before` the tasks ran. */
export function markIds(tables: readonly TableIds[], before: readonly Row[], after: readonly Row[]): Marked {
  const byName = new Map(tables.map((table) => [table.name, table]))
  const ownIds = (rows: readonly Row[]): string[] =>
    rows.flatMap(({ t, r }) => (byName.get(t)?.own ?? []).map((column) => idOf(t, r[column])))
  const created = new Set(ownIds(after))
  for (const id of ownIds(before)) created.delete(id)
  const change = (table: string, column: string, value: unknown): unknown => {
    const found = byName.get(table)
    const target =
      found?.refs.find((ref) => ref.column === column)?.table ??
      (found?.own.includes(column) ? table : undefined)
    return target !== undefined && created.has(idOf(target, value)) ? mark(idOf(target, value)) : value
  }
  return {
    rows: after.map(({ t, r }) => ({
      t,
      r: Object.fromEntries(Object.entries(r).map(([column, value]) => [column, change(t, column, value)])),
    })),
    value: (given) =>
      mapLeaves(given, '', (leaf, path) => {
        if ((typeof leaf !== 'string' && typeof leaf !== 'number') || path.endsWith(' keys')) return leaf
        if (String(leaf).length < 16 && !/id$/i.test(path)) return leaf
        const ids = tables.map(({ name }) => idOf(name, leaf)).filter((id) => created.has(id))
        return ids.length === 0 ? leaf : ids.map(mark).join('|')
      }),
  }
}

function idOf(table: string, value: unknown): string {
  return `${table}=${String(value)}`
}
