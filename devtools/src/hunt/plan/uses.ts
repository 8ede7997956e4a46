/**
 * Describes how a call accesses tables and rows, and decides when two calls conflict. Pure.
 *
 * A *use* is one statement's access to one table. Its `keys` are the column values by which it selects or inserts rows.
 * Two uses *conflict* if their order can matter.
 */
import { unescape as decoded } from 'node:querystring'
import type { StepStatement } from '../../race/scheduler/task.ts'
import { type StepAccess, stepAccessesOf } from '../../race/search/step-accesses.ts'
import { changesColumnsOf, isBookkeeping, isWrite, mayTouchSameRow } from '../../sql/accesses.ts'
import { analyze } from '../../sql/analyze.ts'
import { EMPTY_CATALOG } from '../../sql/catalog.ts'
import { keyText } from '../../sql/conditions.ts'
import { bareName, type DatabaseState, type TableState } from '../database-state.ts'
import { digest, KEY_LENGTH_MAX, type RecordedCall } from '../model.ts'
import { versionTablesOf } from './version-tables.ts'

export type Row = Readonly<Record<string, string | null | undefined>>

export interface Use extends StepAccess {
  /**
   * A short hash that names the statement by its kind, table and columns. It ignores the values, and the columns that a
   * read returns, so that similar statements get the same name.
   */
  readonly statement: string
  readonly writes: boolean
  readonly inserts: boolean
  /** True if this table is only joined as a parent, as `customer` is in a query for orders with their customers. */
  readonly isJoinedParent: boolean
  /** The rows that matched the keys of this use before the call began. Empty if the use has no keys. */
  readonly rows: readonly Row[]
  /**
   * True if the statement looks up exactly one existing row, as with `id = 7`, so that another call's insert cannot
   * change the result. A foreign key such as `order_id = 7` does not count, because a new row could match it too.
   */
  readonly isPinned: boolean
  /** The column that identifies a row of the table. */
  readonly primaryKey: string
  /**
   * The written columns whose values may be based on an earlier read, and so may be stale. Examples are a balance that
   * the application has computed, and a field that an ORM writes back unchanged.
   */
  readonly carried: readonly string[]
  /** The columns to which a write may give a new value. */
  readonly changed: readonly string[]
}

export const FOREIGN_KEY = /(_id|Id)$/

interface Call extends Pick<RecordedCall, 'state' | 'request' | 'image'> {
  readonly statements: readonly StepStatement[]
}

const usesByCall = new WeakMap<Call, Use[]>()

export function usesOf(call: Call): Use[] {
  const uses = usesByCall.get(call) ?? analyzed(call)
  usesByCall.set(call, uses)
  return [...uses]
}

function analyzed(call: Call): Use[] {
  const { statements, state } = call
  const catalog = state?.catalog ?? EMPTY_CATALOG
  const versions = versionTablesOf(state ?? { tables: {} })
  const accesses = stepAccessesOf(withTestTransactionsAsReal(statements), catalog).filter(
    ({ table }) => !versions.has(table),
  )
  return accesses.map((access, index, all) => {
    const { table, kind, counts, at } = access
    const primaryKey = catalog.primaryKeys.find((one) => one.table === table)?.column ?? 'id'
    const keys = new Map(access.keys)
    // An id that the application has just generated cannot collide with that of another call. So treat the insert like
    // one whose id the database chooses.
    if (kind === 'insert' && !access.yields && isGenerated(keys.get(primaryKey), all.slice(0, index), call))
      keys.delete(primaryKey)
    const rows = kind === 'insert' ? [] : rowsWith(keys, rowsOf(state, table))
    const isPinned =
      rows.length === 1 &&
      !counts &&
      [...keys.keys()].some((one) => one === primaryKey || !FOREIGN_KEY.test(one))
    return {
      ...access,
      ...columnsWrittenBy(access, rows[0]),
      keys,
      statement: nameOf(access),
      writes: isWrite(access),
      inserts: kind === 'insert',
      isJoinedParent:
        kind === 'read' &&
        keys.size === 0 &&
        all
          .slice(0, index)
          .some(
            (one) =>
              one.at === at &&
              catalog.foreignKeys.some((key) => key.table === one.table && key.parent === table),
          ),
      rows,
      isPinned,
      primaryKey,
    }
  })
}

/** Matches an id that is long enough to be randomly generated. A shorter one may be a constant, or `max(id) + 1`. */
const GENERATED_ID = /^\S{16,}$/
/**
 * Matches a random UUID (version 4 or 7). Other ids may be hashes, for which two calls could compute the same value.
 */
const RANDOM_UUID = /^[\da-f]{8}-?[\da-f]{4}-?[47][\da-f-]{19,21}$/

/**
 * True if the call itself generated the id that it inserts, as opposed to getting it from the request or the database.
 */
function isGenerated(id: string | undefined, earlier: readonly StepAccess[], call: Call): boolean {
  if (id === undefined || !GENERATED_ID.test(id) || sends(call, id)) return false
  const isLookedUp = earlier.some(({ keys }) => [...keys.values()].includes(id))
  // If the call has queried by this id before, the id normally came from elsewhere. But some ORMs look up a new UUID
  // before inserting it, so accept a random UUID that no row contains. This exception does not apply to Python and Ruby
  // tests (`image`), where the UUID may have come from the request body, which is not recorded.
  return (
    !isLookedUp ||
    (RANDOM_UUID.test(id) && call.request !== undefined && call.image === undefined && !isStored(id, call))
  )
}

/** True if any cell of the database had this value before the call. */
export function isStored(key: string, { state }: Pick<Call, 'state'>): boolean {
  const isKey = (value: string | null) =>
    value !== null && value.length >= key.length && comparable(value) === comparable(key)
  return Object.values(state?.tables ?? {}).some(({ rows }) => rows.some((row) => row.some(isKey)))
}

/** True if the request has this value in its path, its query, a header or its body. */
export function sends({ request }: Pick<Call, 'request'>, value: string): boolean {
  const text = [request?.url, request?.body, ...Object.values(request?.headers ?? {})].join(' ')
  if (GENERATED_ID.test(value) && decoded(text).toLowerCase().includes(value)) return true
  return text.split(/[^\w-]+/).some((word) => comparable(word) === comparable(value))
}

function columnsWrittenBy(
  { sets, assigned }: StepAccess,
  row: Row | undefined,
): Pick<Use, 'carried' | 'changed'> {
  const columns = (sets ?? [...assigned.keys()]).filter((column) => !isBookkeeping(column))
  const isKept = (column: string) =>
    assigned.has(column) && row !== undefined && isSameValue(assigned.get(column), row[column])
  // Guess whether the new value was computed from the old one. That is likely for a number or a JSON document, such as
  // a balance. Text, such as a name, probably comes straight from the request.
  const isDerived = (column: string) =>
    assigned.has(column) &&
    !FOREIGN_KEY.test(column) &&
    /^(-?[\d.]+$|[[{])/.test(String(assigned.get(column) ?? row?.[column]))
  return {
    carried: columns.filter((column) => isKept(column) || isDerived(column)),
    changed: columns.filter((column) => !isKept(column)),
  }
}

/**
 * True if a write sends the value that is already stored. The recording omits NULL, binary values and long texts, so a
 * missing parameter counts as equal to a stored NULL or a stored long text.
 */
function isSameValue(sent: unknown, stored: string | null | undefined): boolean {
  if (sent === undefined || sent === null)
    return (stored ?? undefined) === undefined || String(stored).length > KEY_LENGTH_MAX
  if (sent instanceof Date) return sent.getTime() === Date.parse(String(stored))
  const text = comparable(sent)
  return text === undefined
    ? Date.parse(String(sent)) === Date.parse(String(stored))
    : text === comparable(stored)
}

function nameOf({ kind, table, keys, sets, columns, locks, computes, yields, counts }: StepAccess): string {
  const searched = kind === 'read' ? [...keys.keys()] : kind === 'insert' ? [] : columns
  return digest([kind, table, searched.toSorted(), sets, locks, computes, yields, counts]).slice(0, 12)
}

/**
 * Replaces the outermost savepoints with the BEGIN and COMMIT that production would send. The application sends
 * savepoints instead if its test has wrapped it in a transaction.
 */
function withTestTransactionsAsReal(statements: readonly StepStatement[]): StepStatement[] {
  let isOpen = false
  let outermost = undefined as string | undefined
  return statements.map((one) => {
    const { kind, savepoint } = analyze(one.text)[0] ?? {}
    if (kind === 'begin' || kind === 'commit' || kind === 'rollback') isOpen = kind === 'begin'
    isOpen ||= one.with?.before !== undefined
    if (isOpen || savepoint === undefined || savepoint !== (outermost ?? savepoint)) return one
    outermost = kind === 'savepoint' ? savepoint : undefined
    return { ...one, text: kind === 'savepoint' ? 'begin' : 'commit' }
  })
}

export function conflicts(a: Use, b: Use): boolean {
  if (!(a.writes || b.writes || a.locks) || !mayTouchSameRow(a, b)) return false
  if (a.inserts && b.inserts) return a.yields || b.yields
  if (addsOtherRow(a, b) || addsOtherRow(b, a)) return false
  return (a.locks && b.locks) || (a.writes && changesColumnsOf(a, b)) || (b.writes && changesColumnsOf(b, a))
}

/**
 * True if the inserted row gets a new id, and so cannot match a lookup of an existing row by primary key. A lookup
 * without `keys` is assumed to be by primary key, because `onAnyRow` in `new-ids.ts` removes the keys.
 */
function addsOtherRow(insert: Use, { isPinned, keys, primaryKey }: Use): boolean {
  return (
    insert.inserts && isPinned && !insert.keys.has(primaryKey) && (keys.has(primaryKey) || keys.size === 0)
  )
}

/**
 * Returns the tables in which two calls conflict on the same row.
 * @param sent the statements of each call
 * @param state the rows before both calls
 */
export function tablesMet(sent: readonly (readonly StepStatement[])[], state: DatabaseState): string[] {
  const [own = [], other = []] = sent.map((statements) => usesOf({ statements, state }))
  // Compare the rows that the statements match, because one call may find a row by id, and the other by slug. An update
  // can also bring a row into the other call's result, as `SET status = 'open'` does for `WHERE status = 'open'`.
  const enters = (write: Use, { keys }: Use) => write.sets?.some((column) => keys.has(column)) === true
  const sharesRow = (a: Use, b: Use): boolean =>
    a.rows.length === 0 ||
    b.rows.length === 0 ||
    enters(a, b) ||
    enters(b, a) ||
    a.rows.some((row) => b.rows.includes(row))
  return own.flatMap((a) =>
    other.flatMap((b) => (conflicts(a, b) && sharesRow(a, b) ? [a.table, b.table] : [])),
  )
}

const known = new WeakMap<TableState, Row[]>()
const indexes = new WeakMap<readonly Row[], Map<string, Map<string | undefined, Row[]>>>()

export function rowsOf(state: DatabaseState | undefined, name: string): readonly Row[] {
  const [, table] =
    Object.entries(state?.tables ?? {}).find(([one]) => one.includes(name) && bareName(one) === name) ?? []
  if (table === undefined) return []
  const columns = table.columns.map((column) => bareName(`.${column}`))
  const rows =
    known.get(table) ?? table.rows.map((row) => Object.fromEntries(columns.map((one, at) => [one, row[at]])))
  known.set(table, rows)
  return rows
}

function rowsWith(keys: ReadonlyMap<string, string>, rows: readonly Row[]): Row[] {
  const [first, ...rest] = keys
  const some = first && indexOf(rows, first[0]).get(comparable(first[1]))
  return (some ?? []).filter((row) =>
    rest.every(([column, key]) => comparable(row[column]) === comparable(key)),
  )
}

function indexOf(rows: readonly Row[], column: string): ReadonlyMap<string | undefined, Row[]> {
  const byColumn = indexes.get(rows) ?? new Map<string, Map<string | undefined, Row[]>>()
  const index = byColumn.get(column) ?? new Map<string | undefined, Row[]>()
  for (const row of byColumn.has(column) ? [] : rows) {
    const key = comparable(row[column])
    if (index.get(key)?.push(row) === undefined) index.set(key, [row])
  }
  indexes.set(rows, byColumn.set(column, index))
  return index
}

/** Normalizes a key, so that equal keys have equal texts. For example, some drivers send a UUID without its hyphens. */
export function comparable(value: unknown): string | undefined {
  const text = keyText(value)
  return text?.length === 36 ? text.replaceAll('-', '') : text
}
