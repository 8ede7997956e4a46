/** Describes how a call uses tables and rows, and when the uses of two calls conflict. Pure. */
import type { StepStatement } from '../../race/scheduler/task.ts'
import { type StepAccess, stepAccessesOf } from '../../race/search/step-accesses.ts'
import { changesColumnsOf, isWrite, mayTouchSameRow } from '../../sql/accesses.ts'
import { analyze } from '../../sql/analyze.ts'
import { EMPTY_CATALOG } from '../../sql/catalog.ts'
import { keyText } from '../../sql/conditions.ts'
import { bareName, type DatabaseState, type TableState } from '../database-state.ts'
import { digest, type RecordedCall } from '../model.ts'

export type Row = Readonly<Record<string, string | null | undefined>>

export interface Use extends StepAccess {
  /** Names the statement by its table and columns. Values, and the columns that a read returns, are left out. */
  readonly statement: string
  /** The columns of `keys`, which `onAnyRow` keeps. */
  readonly searched: readonly string[]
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
}

const FOREIGN_KEY = /(_id|Id)$/

interface Call extends Pick<RecordedCall, 'state'> {
  readonly statements: readonly StepStatement[]
}

const usesByCall = new WeakMap<Call, Use[]>()

export function usesOf(call: Call): Use[] {
  const uses = usesByCall.get(call) ?? analyzed(call)
  usesByCall.set(call, uses)
  return [...uses]
}

function analyzed({ statements, state }: Call): Use[] {
  const catalog = state?.catalog ?? EMPTY_CATALOG
  return stepAccessesOf(withTestTransactionsAsReal(statements), catalog).map((access, index, all) => {
    const { table, kind, keys, counts, at } = access
    const rows = kind === 'insert' ? [] : rowsWith(keys, rowsOf(state, table))
    const primaryKey = catalog.primaryKeys.find((one) => one.table === table)?.column ?? 'id'
    const isPinned =
      rows.length === 1 &&
      !counts &&
      [...keys.keys()].some((one) => one === primaryKey || !FOREIGN_KEY.test(one))
    return {
      ...access,
      statement: nameOf(access),
      searched: [...keys.keys()],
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

/** True if the server will choose the id of the new row, or if `onAnyRow` has removed the keys that would tell. */
function addsOtherRow(insert: Use, { isPinned, keys, primaryKey }: Use): boolean {
  return (
    insert.inserts && isPinned && !insert.keys.has(primaryKey) && (keys.has(primaryKey) || keys.size === 0)
  )
}

/**
 * Returns the uses as if the caller could name any row. Uses of a row that the call has just inserted are omitted,
 * because no other call knows that row yet.
 */
export function onAnyRow(uses: readonly Use[]): Use[] {
  const isNew = ({ table, at, keys, rows, inserts }: Use): boolean =>
    !inserts &&
    keys.size > 0 &&
    rows.length === 0 &&
    uses.some((one) => one.inserts && one.table === table && one.at < at)
  return uses.filter((use) => !isNew(use)).map((use) => ({ ...use, keys: new Map() }))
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
