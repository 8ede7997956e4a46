/** Generated ids of SQLite in the columns that the schema declares. `id-places.ts` learns all other places. */
import type { Marked } from '../backend.ts'
import { markId } from '../id-places.ts'
import type { SnapshotRow } from '../outcome.ts'

/** A table with the columns that the database fills by itself, and those that refer to such a column elsewhere. */
export interface TableIds {
  readonly name: string
  readonly hasRowid: boolean
  readonly own: readonly string[]
  readonly refs: readonly { readonly column: string; readonly table: string }[]
}

/** Marks the ids of rows that are not among those `before` the tasks ran. */
export function markIds(
  tables: readonly TableIds[],
  before: readonly SnapshotRow[],
  after: readonly SnapshotRow[],
): Marked {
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
