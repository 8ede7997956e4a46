/** Describes how a call uses tables and rows, and when the uses of two calls conflict. Pure. */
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
  /** Names the statement by its table and columns. Values, and the columns that a read returns, are left out. */
  readonly statement: string
  readonly writes: boolean
  readonly inserts: boolean
  /** True if the statement only joins this table, as the parent of another. */
  readonly isJoinedParent: boolean
  /** The rows that had the keys of this use before the call. Empty without keys. */
  readonly rows: readonly Row[]
  /** True if the use looks up one existing row, and not the children of some row. No insert changes its result. */
  readonly isPinned: boolean
  /** The column that identifies a row of the table. */
  readonly primaryKey: string
  /** The columns that a write sets to a value which the call may have read, or have derived from a read. */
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
    // It makes no difference to other calls whether the server or the application chooses an id.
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

/** A shorter id may be a constant, or the successor of a value that the call has read. */
const GENERATED_ID = /^\S{16,}$/
/** The versions 4 and 7 are random. Other ids may be a hash, which a second call would compute too. */
const RANDOM_UUID = /^[\da-f]{8}-?[\da-f]{4}-?[47][\da-f-]{19,21}$/

/** True if the call has made this id up. Some ORMs look for a new id before they insert it. */
function isGenerated(id: string | undefined, earlier: readonly StepAccess[], call: Call): boolean {
  if (id === undefined || !GENERATED_ID.test(id) || sends(call, id)) return false
  const isLookedUp = earlier.some(({ keys }) => [...keys.values()].includes(id))
  // The recording of a forked test has no bodies.
  return (
    !isLookedUp ||
    (RANDOM_UUID.test(id) && call.request !== undefined && call.image === undefined && !isStored(id, call))
  )
}

/** True if any row has this key before the call. */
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
  // A number or a document is often computed from the old one. A new text comes from the request.
  const isDerived = (column: string) =>
    assigned.has(column) &&
    !FOREIGN_KEY.test(column) &&
    /^(-?[\d.]+$|[[{])/.test(String(assigned.get(column) ?? row?.[column]))
  return {
    carried: columns.filter((column) => isKept(column) || isDerived(column)),
    changed: columns.filter((column) => !isKept(column)),
  }
}

/** The recording omits NULL, binary values and long texts. */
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

/** Within the transaction of a test, the outermost savepoints stand for the transactions of the application. */
function withTestTransactionsAsReal(statements: readonly StepStatement[]): StepStatement[] {
  let [isOpen, outermost] = [false, undefined as string | undefined]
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

/** True if the id of the new row is generated, or if `onAnyRow` has removed the keys that would tell. */
function addsOtherRow(insert: Use, { isPinned, keys, primaryKey }: Use): boolean {
  return (
    insert.inserts && isPinned && !insert.keys.has(primaryKey) && (keys.has(primaryKey) || keys.size === 0)
  )
}

/** Returns the tables in which the statements of two calls, which have run on `state`, conflict on a row. */
export function tablesMet(sent: readonly (readonly StepStatement[])[], state: DatabaseState): string[] {
  const [own = [], other = []] = sent.map((statements) => usesOf({ statements, state }))
  // One call may name its row by id, and the other by slug. A write may also move a row into the other's search.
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

/** Returns a key in one spelling. Some drivers send a UUID without its hyphens. */
export function comparable(value: unknown): string | undefined {
  const text = keyText(value)
  return text?.length === 36 ? text.replaceAll('-', '') : text
}
