/** Decides whether an update uses remembered column types, looks them up, or needs none. */
import { isHoldfastError } from '../../core/errors/errors.ts'
import type { Rerun } from '../../store/rerun.ts'
import { replanned } from '../../store/sql/planner.ts'
import { Sql, type SqlValue } from '../../store/sql/sql.ts'
import type { Row, Transaction } from '../../store/store.ts'
import { query, type Steps } from '../../store/transaction/steps.ts'
import { type Column, queryColumn, type VersionColumn } from './column.ts'
import { type Columns, canVerify, lookUpColumns, typesCondition } from './column-types.ts'
import { columnValue, dependsOnType } from './column-values.ts'
import { type RememberedTypes, type Shape, shapeOf } from './shape.ts'
import { isCommonType, typedChange, typedKey } from './typed-values.ts'

export interface Update {
  readonly at: VersionColumn
  readonly key: Readonly<Record<string, SqlValue>>
  readonly changes: Row
  readonly isOnCitus: boolean
}

/** The parts of an UPDATE that depend on the columns' types. */
export interface Binding {
  /** Undefined on SQLite, and if the update does not depend on them. */
  readonly columns: Columns | undefined
  readonly key: Readonly<Record<string, SqlValue | Sql>>
  readonly changes: Readonly<Record<string, SqlValue | Sql>>
  /** The condition that the table still has the types of `columns`. Undefined if they cannot be verified. */
  readonly hasTypes: Sql | undefined
  /** Set if the types are remembered. */
  readonly shape?: Shape
  send<R extends object>(statement: Sql): Steps<R[]>
}

export function* bind(tx: Transaction, update: Update): Steps<Binding> {
  const { at, key, changes } = update
  if (tx.store.dialect.name === 'sqlite') return plainBinding(tx, update, undefined)
  const needsTypes = at.kind === 'timestamp' || Object.values(changes).some(dependsOnType)
  // Remembered types can save the lookup and the planning. If there is neither to save, they only cost time.
  const isWorthwhile = needsTypes || tx.isPreparing === true
  const shape = isWorthwhile && mayRemember(tx, update) ? shapeOf(tx.store, at, key, changes) : undefined
  const isUnverifiable = shape?.trusted !== undefined && shape.trusted.hasTypes === undefined
  if (shape === undefined || isUnverifiable)
    return needsTypes ? yield* lookUpBinding(tx, update, shape) : plainBinding(tx, update, undefined)
  return rememberedBinding(tx, update, shape) ?? (yield* lookUpBinding(tx, update, shape))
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
function mayRemember({ rerun }: Transaction, { at, key, changes, isOnCitus }: Update): boolean {
  return (
    rerun?.hasTime === true &&
    at.kind === 'counter' &&
    !isOnCitus &&
    Object.values(key).every((value) => value !== null) &&
    !Object.values(changes).some((value) => value instanceof Sql)
  )
}

function toRemember(tx: Transaction, { at, key }: Update, columns: Columns): RememberedTypes {
  const all = [...columns.values()]
  const hasCommonKey = all.every(({ name, type }) => !Object.hasOwn(key, name) || isCommonType(type))
  return { columns, hasTypes: hasCommonKey && canVerify(all) ? typesCondition(tx, at, all) : undefined }
}

/**
 * Leaves the types of the parameters to PostgreSQL, so the statement must not be prepared. It still verifies the
 * columns' types, because a lookup takes no lock, and the UPDATE may then wait for a migration.
 */
function plainBinding(tx: Transaction, update: Update, columns: Columns | undefined): Binding {
  const { at, key, changes, isOnCitus } = update
  const changed = [...(columns?.values() ?? [])].filter(({ name }) => Object.hasOwn(changes, name))
  return {
    columns,
    key,
    changes: mapValues(changes, (name, value) => columnValue(columns, name, value)),
    // Citus rejects `pg_typeof` in an UPDATE.
    hasTypes: !isOnCitus && canVerify(changed) ? typesCondition(tx, at, changed) : undefined,
    send: (statement) => queryColumn(tx, at, replanned(statement)),
  }
}

/** Returns undefined if the shape has no trusted types, or if a value might not fit them. */
function rememberedBinding(tx: Transaction, update: Update, shape: Shape): Binding | undefined {
  if (shape.trusted === undefined) return undefined
  const { columns, hasTypes } = shape.trusted
  const key = mapValues(update.key, (name, value) => typedKey(columns.get(name) as Column, value))
  const changes = mapValues(update.changes, (name, value) => typedChange(columns.get(name) as Column, value))
  if (!isComplete(key) || !isComplete(changes)) return undefined
  return {
    columns,
    key,
    changes,
    hasTypes,
    shape,
    *send(statement) {
      try {
        return yield* query(tx, shape.admitStatement() ? statement : replanned(statement))
      } catch (error) {
        if (!mayBeOutdated(error, columns)) throw error
        shape.distrust()
        throw (tx.rerun as Rerun).request(error)
      }
    },
  }
}

/**
 * True if the error says that the statement does not fit the table. The rerun looks the types up, and so reports the
 * error itself if it has another cause. Errors about a value, such as those of class 22, are never due to old types.
 */
function mayBeOutdated(error: unknown, columns: Columns): boolean {
  if (!isHoldfastError(error, 'STATEMENT_FAILED')) return false
  const { sqlState = '' } = error.details
  const { message = '' } = Object(error.cause) as Partial<Error>
  // The casts need only one permission that a plain UPDATE does not: to use the schema of their type.
  if (sqlState === INSUFFICIENT_PRIVILEGE)
    return schemasOf(columns).some((schema) => message.includes(schema))
  return sqlState.startsWith('42') || sqlState === MISSING_SCHEMA
}

/** A type's name only includes its schema if that is not in the search path. */
function schemasOf(columns: Columns): string[] {
  return [...columns.values()].flatMap(({ type }) => /^"?(.+?)"?\./.exec(type)?.[1] ?? [])
}

const INSUFFICIENT_PRIVILEGE = '42501'
const MISSING_SCHEMA = '3F000'

function mapValues<T>(row: Row, map: (name: string, value: unknown) => T): Record<string, T> {
  return Object.fromEntries(Object.entries(row).map(([name, value]) => [name, map(name, value)]))
}

function isComplete(row: Record<string, Sql | undefined>): row is Record<string, Sql> {
  return !Object.values(row).includes(undefined)
}
