/**
 * Marks generated ids in SQLite's primary and foreign key columns. `id-places.ts` finds ids in other places.
 */
import type { MarkedRows } from '../backend.ts'
import { markId } from '../id-places.ts'
import type { SnapshotRow } from '../outcome.ts'

/** The id columns of a table. `own` lists generated ids, and `refs` lists foreign keys to generated ids. */
export interface TableIds {
  readonly name: string
  readonly hasRowid: boolean
  readonly own: readonly string[]
  readonly refs: readonly { readonly column: string; readonly table: string }[]
}

/** Marks the ids of the rows that the tasks created: rows that are in `after` but not in `before`. */
export function markIds(
  tables: readonly TableIds[],
  before: readonly SnapshotRow[],
  after: readonly SnapshotRow[],
): MarkedRows {
  const byName = new Map(tables.map((table) => [table.name, table]))
  const ownIds = (rows: readonly SnapshotRow[]): string[] =>
    rows.flatMap(({ t, r }) => (byName.get(t)?.own ?? []).map((column) => markId(t, r[column])))
  const created = new Set(ownIds(after))
  for (const id of ownIds(before)) created.delete(id)
  const change = (table: string, column: string, value: unknown): unknown => {
    const found = byName.get(table)
    const target =
      found?.refs.find((ref) => ref.column === column)?.table ??
      (found?.own.includes(column) ? table : undefined)
    return target !== undefined && created.has(markId(target, value)) ? markId(target, value) : value
  }
  return {
    rows: after.map(({ t, r }) => ({
      t,
      r: Object.fromEntries(Object.entries(r).map(([column, value]) => [column, change(t, column, value)])),
    })),
    value: (given) => given,
  }
}
