/** Nobody can use an id before the call that creates its row has returned it. Pure. */
import { EMPTY_CATALOG } from '../../sql/catalog.ts'
import type { RecordedCall } from '../model.ts'
import { comparable, FOREIGN_KEY, isStored, rowsOf, sends, type Use, usesOf } from './uses.ts'

/**
 * Returns the uses as if the caller could name any row. Uses of a row that the call has just inserted are omitted,
 * and so are those of its children, because no other call knows that row yet.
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

/** Matches a token or a public id. A slug that follows from a title has hardly ever this form. */
const RANDOM = /^(?=.*\d)(?=.*[a-z])([\da-f-]{8,}|\w{16,})$/

/** True if the later call names a row by an id or a token that the earlier call has generated. They cannot overlap then. */
export function needsIdFrom(earlier: RecordedCall, later: RecordedCall): boolean {
  const uses = usesOf(later)
  return creationsOf(earlier).some((creation) => {
    const { table, primaryKey } = creation
    // A call may also find the row by its name, and so learn the id from the database.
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

/** True if the call has had this value before its insert. */
function knows(call: RecordedCall, { at }: Use, value: string): boolean {
  const isLookedUp = usesOf(call).some((use) => use.at < at && [...use.keys.values()].includes(value))
  return isLookedUp || sends(call, value) || isStored(value, call)
}

/** Returns the inserts whose id the sender of the call does not know. */
function creationsOf(call: RecordedCall): Use[] {
  return usesOf(call).filter(
    ({ inserts, yields, keys, primaryKey }) => inserts && !yields && !keys.has(primaryKey),
  )
}

/** True for `product_id` and `shop_products`. The catalog does not name the columns of a foreign key. */
function refersTo(column: string, table: string): boolean {
  const plain = (name: string) => name.toLowerCase().replace(/_|(y|ies|e?s|e)$/g, '')
  return FOREIGN_KEY.test(column) && plain(table).endsWith(plain(column.replace(FOREIGN_KEY, '')))
}

function hasRow({ state }: RecordedCall, { table, primaryKey }: Use, id: string): boolean {
  return rowsOf(state, table).some((row) => comparable(row[primaryKey]) === comparable(id))
}
