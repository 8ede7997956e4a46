import type { SqlCatalog } from '../../sql/catalog.ts'
import { keyText } from '../../sql/conditions.ts'
import type { RowAccess } from '../report/row-access.ts'

/**
 * True if `read` selects the child rows of a row that `parent` has read, for example by counting one member's drafts.
 * All tasks that compete for those rows share that parent row, so locking it serializes them. Locking an unrelated
 * row, such as the caller's session, would work only if both tasks came from the same user.
 *
 * Equal values are not enough, because all ids in a test may be 1. The column must also refer to the parent's table.
 */
export function selectsByKeyOf(read: RowAccess, parent: RowAccess, catalog: SqlCatalog): boolean {
  return [...read.keys].some(([column, value]) => {
    const parentColumn = referencedColumn(read.table, column, parent.table, catalog)
    return parentColumn !== undefined && hasValue(parent, parentColumn, value)
  })
}

/** Returns the column of `parent` that `column` refers to. If there is no foreign key, guesses from the names. */
function referencedColumn(
  table: string,
  column: string,
  parent: string,
  catalog: SqlCatalog,
): string | undefined {
  const primaryKey = catalog.primaryKeys.find((key) => key.table === parent)?.column ?? 'id'
  // A query that joins the parent table may filter on the parent's primary key itself, as in `member.id = 7`.
  if (table === parent && column === primaryKey) return primaryKey
  const declared = catalog.foreignKeys.filter((key) => key.table === table && key.column === column)
  if (declared.length > 0) return declared.find((key) => key.parent === parent)?.parentColumn
  // A natural key, such as a coupon's `code`, usually has the same name in both tables.
  if (column === primaryKey && column !== 'id') return primaryKey
  return isNamedAfter(column, parent) ? primaryKey : undefined
}

/** True if the column is named after the table: `user`, `user_id` and `userId` all match `users` and `auth_user`. */
function isNamedAfter(column: string, table: string): boolean {
  const noun = column.replace(/(_id|Id)$/, '').toLowerCase()
  const spellings = [noun, `${noun}s`, `${noun}es`, noun.replace(/y$/, 'ies')]
  return spellings.some((spelling) => `_${table.toLowerCase()}`.endsWith(`_${spelling}`))
}

function hasValue({ keys, step }: RowAccess, column: string, value: string): boolean {
  if (keys.has(column)) return keys.get(column) === value
  // Look for the value in every column of the result, because ORMs use aliases such as `member_id` for `id`.
  const rows = (step.result?.rows ?? []) as Record<string, unknown>[]
  return rows.some((row) => Object.values(row).some((cell) => keyText(cell) === value))
}
