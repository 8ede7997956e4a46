/** Decides whether an update uses remembered column types, looks them up, or needs none. */
import { isHoldfastError } from '../../core/errors/errors.ts'
import type { Rerun } from '../../store/rerun.ts'
import { replanned } from '../../store/sql/planner.ts'
import { Sql, type SqlValue } from '../../store/sql/sql.ts'
import type { Transaction } from '../../store/store.ts'
import { query, type Steps } from '../../store/transaction/steps.ts'
import { queryColumn } from './column.ts'
import { type Columns, canVerify, lookUpColumns, typesCondition } from './column-types.ts'
import { columnValue, dependsOnType } from './column-values.ts'
import { type RememberedTypes, type Shape, shapeOf } from './shape.ts'
import {
  fitsShortForms,
  fullStatement,
  parametersOf,
  rememberedStatement,
  selectIfSuits,
  storedCheck,
  type Update,
  type Updated,
} from './statements.ts'
import { isCommonType } from './typed-values.ts'

/** An UPDATE, with what it assumes about the columns' types. */
export interface Binding {
  /** Undefined on SQLite, and if the update does not depend on them. */
  readonly columns: Columns | undefined
  /** Returns the condition that the table still has the types of `columns`, or undefined if they cannot be verified. */
  hasTypes(): Sql | undefined
  /** Call this if that condition is false. */
  distrust?(): void
  readonly shape?: Shape
  send(): Steps<Updated[]>
}

export function* bind(tx: Transaction, update: Update): Steps<Binding> {
  const { at, key, changes } = update
  if (tx.store.dialect.name === 'sqlite') return plainBinding(tx, update, undefined)
  const shape = tx.rerun?.hasTime && mayRemember(update) ? shapeOf(tx.store, at, key, changes) : undefined
  const types = shape?.trusted
  if (shape === undefined || (types !== undefined && types.hasTypes === undefined)) {
    const needsTypes = at.kind === 'timestamp' || Object.values(changes).some(dependsOnType)
    return needsTypes ? yield* lookUpBinding(tx, update, shape) : plainBinding(tx, update, undefined)
  }
  const parameters = types && parametersOf(update, types)
  if (types === undefined || parameters === undefined) return yield* lookUpBinding(tx, update, shape)
  const mayBeLean = tx.isPreparing !== true && fitsShortForms(update, types)
  if (mayBeLean && !shape.suits.has('lean'))
    shape.suits.set('lean', (yield* query(tx, selectIfSuits(tx.store, at, 'lean'))).length > 0)
  const form = mayBeLean && shape.suits.get('lean') ? 'lean' : 'full'
  return rememberedBinding(tx, update, { shape, types, form, parameters })
}

/** Looks the types up, and shows them to `shape`. */
export function* lookUpBinding(tx: Transaction, update: Update, shape: Shape | undefined): Steps<Binding> {
  const { at, key, changes } = update
  const names = new Set([at.column, ...Object.keys(key), ...Object.keys(changes)])
  const columns = yield* lookUpColumns(tx, at, [...names])
  if (columns.size === names.size) shape?.observe(toRemember(tx, update, columns))
  return plainBinding(tx, update, columns)
}

/** An UPDATE cannot verify the precision of a timestamp. An SQL expression or a null in the key changes its text. */
export function mayRemember({ at, key, changes, isOnCitus }: Update): boolean {
  return (
    at.kind === 'counter' &&
    !isOnCitus &&
    Object.values(key).every((value) => value !== null) &&
    !Object.values(changes).some((value) => value instanceof Sql)
  )
}

function toRemember(tx: Transaction, { at, key }: Update, columns: Columns): RememberedTypes {
  const all = [...columns.values()]
  const hasCommonKey = all.every(({ name, type }) => !Object.hasOwn(key, name) || isCommonType(type))
  const hasTypes = hasCommonKey && canVerify(all) ? typesCondition(tx, at, all) : undefined
  return { columns, hasTypes, templates: new Map() }
}

/**
 * Leaves the types of the parameters to PostgreSQL, so the statement must not be prepared. It still verifies the
 * columns' types, because a lookup takes no lock, and the UPDATE may then wait for a migration.
 */
function plainBinding(tx: Transaction, update: Update, columns: Columns | undefined): Binding {
  const { at, key, changes, isOnCitus } = update
  const changed = [...(columns?.values() ?? [])].filter(({ name }) => Object.hasOwn(changes, name))
  const values = Object.entries(changes).map(([name, value]) => [name, columnValue(columns, name, value)])
  // Citus rejects `pg_typeof` in an UPDATE.
  const hasTypes = !isOnCitus && canVerify(changed) ? typesCondition(tx, at, changed) : undefined
  const operands = { key, changes: Object.fromEntries(values), expected: update.expected }
  const statement = replanned(fullStatement(tx.store, update, operands, columns, hasTypes))
  return { columns, hasTypes: () => hasTypes, send: () => queryColumn(tx, at, statement) }
}

interface Remembered {
  readonly shape: Shape
  readonly types: RememberedTypes
  readonly form: 'full' | 'lean'
  readonly parameters: readonly SqlValue[]
}

function rememberedBinding(tx: Transaction, update: Update, remembered: Remembered): Binding {
  const { shape, types, form, parameters } = remembered
  const { columns } = types
  const isLean = form === 'lean'
  function distrust(): void {
    shape.distrust()
    if (isLean) shape.suits.set('lean', false)
  }
  return {
    columns,
    hasTypes: () => (isLean ? storedCheck(tx.store, update.at, columns) : types.hasTypes),
    distrust,
    shape,
    *send() {
      const statement = rememberedStatement(tx.store, update, types, form, parameters)
      const isPrepared = !update.isRepeat && shape.admitStatement(form)
      try {
        const rows = yield* query<Updated>(tx, isPrepared ? statement : replanned(statement))
        return isLean ? rows.map(({ version }) => asUpdated(version, update.expected)) : rows
      } catch (error) {
        // The stored check needs permissions for Holdfast's schema, and this transaction may have switched roles.
        const names = isLean ? ['holdfast_can_update', tx.store.schema ?? []].flat() : []
        if (!mayBeOutdated(error, [...schemasOf(columns), ...names])) throw error
        distrust()
        throw (tx.rerun as Rerun).request(error)
      }
    },
  }
}

function asUpdated(version: string | null, expected: string): Updated {
  const isGreater = version !== null && BigInt(version) > BigInt(expected)
  return { version, matches: isGreater ? 'yes' : null, triggers: '' }
}

/**
 * True if the error says that the statement does not fit the table. The rerun looks the types up, and so reports the
 * error itself if it has another cause. Errors about a value, such as those of class 22, are never due to old types.
 * `names` are the objects for which a plain UPDATE needs no permission.
 */
function mayBeOutdated(error: unknown, names: readonly string[]): boolean {
  if (!isHoldfastError(error, 'STATEMENT_FAILED')) return false
  const { sqlState = '' } = error.details
  const { message = '' } = Object(error.cause) as Partial<Error>
  if (sqlState === INSUFFICIENT_PRIVILEGE) return names.some((name) => message.includes(name))
  return sqlState.startsWith('42') || sqlState === MISSING_SCHEMA
}

/** A cast needs permission to use the schema of its type. A type's name only includes its schema if that is not in the search path. */
function schemasOf(columns: Columns): string[] {
  return [...columns.values()].flatMap(({ type }) => /^"?(.+?)"?\./.exec(type)?.[1] ?? [])
}

const INSUFFICIENT_PRIVILEGE = '42501'
const MISSING_SCHEMA = '3F000'
