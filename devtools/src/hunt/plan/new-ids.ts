/**
 * Rules out races on a row that one of the calls has just created. No other call can use the generated id of that row
 * before the creating call has returned it. Pure.
 *
 * A *use* is one access of a statement to a table. Its `keys` are the column values by which it selects rows.
 */
import { EMPTY_CATALOG } from '../../sql/catalog.ts'
import type { RecordedCall } from '../model.ts'
import { comparable, FOREIGN_KEY, isStored, rowsOf, sends, type Use, usesOf } from './uses.ts'

/**
 * Returns the call's table accesses with their keys removed, so that each matches any row of its table. Omits accesses
 * to a row that the call has just inserted, and to its child rows, because no other call can know that row yet.
 */
export function onAnyRow(call: RecordedCall): Use[] {
  const uses = usesOf(call)
  const { foreignKeys } = call.state?.catalog ?? EMPTY_CATALOG
  const isNew = ({ table, at, keys, rows, inserts }: Use): boolean =>
    !inserts &&
    keys.size > 0 &&
    rows.length === 0 &&
    uses.some((one) => one.inserts && one.table === table && one.at < at)
  const isChildOfNew = ({ table, at, keys }: Use): boolean =>
    creationsOf(call).some(
      (parent) =>
        parent.at < at &&
        foreignKeys.some((key) => key.table === table && key.parent === parent.table) &&
        [...keys].some(([column, id]) => refersTo(column, parent.table) && !hasRow(call, parent, id)),
    )
  return uses.filter((use) => !isNew(use) && !isChildOfNew(use)).map((use) => ({ ...use, keys: new Map() }))
}

/** Matches a random token or public id. A slug that is derived from a title rarely has this form. */
const RANDOM = /^(?=.*\d)(?=.*[a-z])([\da-f-]{8,}|\w{16,})$/

/**
 * True if the later call names a row by an id or a token that the earlier call has generated. The later call needs the
 * earlier one's response then, so the two cannot run at the same time.
 */
export function needsIdFrom(earlier: RecordedCall, later: RecordedCall): boolean {
  const uses = usesOf(later)
  return creationsOf(earlier).some((creation) => {
    const { table, primaryKey } = creation
    // Using the new id does not prove that the later call needed the earlier response: it may have found the row by
    // name, and read the id from there. So the id counts only if it is in the request, or in the call's first query of
    // the table.
    const opening = uses.find((use) => use.table === table)
    const isNewId = (use: Use, column: string, id: string) =>
      (use.table === table ? column === primaryKey : refersTo(column, table)) &&
      (use === opening || sends(later, id)) &&
      hasRow(later, creation, id) &&
      !hasRow(earlier, creation, id)
    const isNewToken = (use: Use, token: string) =>
      use === opening &&
      use.rows.length > 0 &&
      RANDOM.test(token) &&
      sends(later, token) &&
      !knows(earlier, creation, token)
    return uses.some((use) =>
      [...use.keys].some(([column, key]) => isNewId(use, column, key) || isNewToken(use, key)),
    )
  })
}

/** True if the value existed before the call's insert, so that the call has not generated it. */
function knows(call: RecordedCall, { at }: Use, value: string): boolean {
  const isLookedUp = usesOf(call).some((use) => use.at < at && [...use.keys.values()].includes(value))
  return isLookedUp || sends(call, value) || isStored(value, call)
}

/** Returns the inserts whose primary key is generated, so that the client cannot know it in advance. */
function creationsOf(call: RecordedCall): Use[] {
  return usesOf(call).filter(
    ({ inserts, yields, keys, primaryKey }) => inserts && !yields && !keys.has(primaryKey),
  )
}

/**
 * Guesses from the names whether a column refers to a table, as `product_id` does to `shop_products`. The catalog does
 * not say which columns a foreign key has.
 */
function refersTo(column: string, table: string): boolean {
  const plain = (name: string) => name.toLowerCase().replace(/_|(y|ies|e?s|e)$/g, '')
  return FOREIGN_KEY.test(column) && plain(table).endsWith(plain(column.replace(FOREIGN_KEY, '')))
}

function hasRow({ state }: RecordedCall, { table, primaryKey }: Use, id: string): boolean {
  return rowsOf(state, table).some((row) => comparable(row[primaryKey]) === comparable(id))
}
