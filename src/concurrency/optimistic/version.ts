/**
 * Optimistic locking.
 *
 * Two updates that expect the same version cannot both succeed, provided that every update stores a greater
 * version. The database therefore computes the next version in the column's own type and precision. A trigger
 * may still replace that value, so the update commits only if the stored version has increased.
 */

import * as v from 'valibot'
import { HoldfastError } from '../../core/errors/errors.ts'
import { checkArguments, isName, isObject, show } from '../../core/validation/arguments.ts'
import { type EntriesOf, oneOf, resolveOptions, storedName } from '../../core/validation/option-schemas.ts'
import { checkedRow, type RowOf, type RowOptions, type RowSchema, rowSchema } from '../../store/row-schema.ts'
import { replanned } from '../../store/sql/planner.ts'
import { type Sql, type SqlValue, sql } from '../../store/sql/sql.ts'
import { equalTo } from '../../store/sql/where.ts'
import type { Row, Store, Transaction, TransactionOptions } from '../../store/store.ts'
import { HAS_CITUS } from '../../store/transaction/citus-placement.ts'
import { query, runSteps, type Steps, wait } from '../../store/transaction/steps.ts'
import { writeChecked } from '../../store/transaction/write-checked.ts'
import { tryAlone } from './alone.ts'
import { checkDates, noteDriverDates, withStoredDates } from './ambiguous-dates.ts'
import { type Binding, bind, lookUpBinding } from './binding.ts'
import {
  invalidColumn,
  queryColumn,
  selectIfPlain,
  tableOf,
  type VersionColumn,
  type VersionSql,
  versionSql,
  versionText,
} from './column.ts'
import { type Compared, compared, type Update, type Updated } from './statements.ts'

/**
 * A row's version as text: the digits of a counter, or the database's text for a timestamp. It survives JSON, a form and a
 * URL unchanged.
 */
export type Version = string

/** A `Version`, or a counter as an ORM returns it. */
export type GivenVersion = Version | number | bigint

/** The columns and values that identify one row, such as `{ id: 7 }`. */
export type RowKey = Readonly<Record<string, SqlValue>>
/** New values by column name. An object needs a `json` or `jsonb` column. */
export type Changes = Readonly<Record<string, SqlValue | object>>

/** Converts an integer to its text. Returns other values unchanged, for the caller to reject. */
export function asVersion(version: GivenVersion): Version {
  return typeof version === 'bigint' || Number.isSafeInteger(version) ? String(version) : (version as Version)
}

export interface VersionOptions {
  /** The column that holds the version. Default `version`. */
  readonly column?: string
  /**
   * `counter` (the default): an integer column that grows by one with each update.
   *
   * `timestamp`: a column such as an existing `updated_at`. `updateVersioned` always stores a later time. If
   * other code updates the row without changing the timestamp, that update is not detected.
   *
   * A timestamp costs one more statement on PostgreSQL. If a trigger sets the column to the current time,
   * give it the condition `when (new.updated_at = old.updated_at)`, so that it cannot keep the version from
   * increasing.
   */
  readonly kind?: 'counter' | 'timestamp'
  /**
   * The time zone of the values in a PostgreSQL `timestamp` column, which does not store one. Pass `session`
   * if `now()` fills the column, and `utc` if your ORM writes UTC. Default: `utc` with Prisma, and otherwise
   * `session`.
   */
  readonly timeZone?: 'session' | 'utc' | undefined
}

const DEFAULTS = { column: 'version', kind: 'counter' } as const

export const versionEntries = {
  column: v.optional(storedName(1_000), DEFAULTS.column),
  kind: v.optional(oneOf('counter', 'timestamp'), DEFAULTS.kind),
  timeZone: v.optional(oneOf('session', 'utc')),
} satisfies EntriesOf<VersionOptions>

const Options = v.object(versionEntries)
const ReadOptions = v.object({ ...versionEntries, schema: rowSchema })

export interface Versioned<R = Row> {
  readonly row: R
  readonly version: Version
}

export function* readRow<Schema extends RowSchema>(
  tx: Pick<Transaction, 'store' | 'query'>,
  table: string,
  key: RowKey,
  options: VersionOptions & RowOptions<Schema> = {},
): Steps<Versioned<RowOf<Schema>> | undefined> {
  checkRow('readVersioned', table, key)
  const at = { table, ...resolveOptions('readVersioned', ReadOptions, options) }
  const text = at.kind === 'counter' ? sql`` : sql`, ${versionText(tx, at)} as ${sql.ident(TEXT)}`
  const where = equalTo(yield* withStoredDates(tx, at, key))
  // The alias marks this as Holdfast's own read, which Pgpool-II must not send to a standby. With a stale
  // version, every update would conflict.
  const select = sql`select *${text} from ${tableOf(at)} as "holdfast_row" where ${where}`
  const row = onlyRow(at, yield* queryColumn<Row>(tx, at, select))
  if (row === undefined) return undefined
  const version = toVersion(at, row[at.kind === 'counter' ? at.column : TEXT])
  delete row[TEXT]
  return { row: noteDriverDates(tx, yield* wait(checkedRow(table, options.schema, row))), version }
}

export function* updateRow(
  tx: Transaction,
  table: string,
  key: RowKey,
  expected: Version,
  changes: Changes,
  options?: VersionOptions,
): Steps<Version> {
  return yield* applyUpdate(tx, toUpdate(tx.store, table, key, expected, changes, options))
}

/** Updates the row without the caller's transaction, in a single statement if that is safe. */
export async function commitUpdate(store: Store, update: Update, mode: TransactionOptions): Promise<Version> {
  const tried = await tryAlone(store, update, mode)
  if (typeof tried === 'object') return tried.version
  const steps = (tx: Transaction) => applyUpdate(tx, { ...update, isRepeat: tried === 'not-applied' })
  return store.transaction(async (tx) => runSteps(steps(tx)), { ...mode, isolation: 'read-committed' })
}

/** @throws CONFIG_INVALID or PAYLOAD_INVALID if an argument of `updateVersioned` is invalid */
export function toUpdate(
  store: Store,
  table: string,
  key: RowKey,
  expected: Version,
  changes: Changes,
  options: VersionOptions | undefined,
): Update {
  checkArguments('updateVersioned', isObject('changes', changes))
  checkRow('updateVersioned', table, key)
  const at = {
    table,
    ...(options === undefined ? DEFAULTS : resolveOptions('updateVersioned', Options, options)),
  }
  checkUpdate(at, key, expected, changes)
  return { at, key, expected, changes, isOnCitus: store.schemaCheck.hasCitus, isRepeat: false }
}

function* applyUpdate(tx: Transaction, given: Update): Steps<Version> {
  yield* checkDates(tx, given.at, [...Object.entries(given.key), ...Object.entries(given.changes)])
  const update = given.isOnCitus === undefined ? { ...given, isOnCitus: yield* hasCitus(tx) } : given
  return yield* write(tx, update, yield* bind(tx, update))
}

function* write(tx: Transaction, update: Update, binding: Binding): Steps<Version> {
  const { at, key, expected } = update
  const parts = () => versionSql(tx, at, expected, binding.columns?.get(at.column))
  const version = yield* writeChecked(tx, binding.send(), (rows) => storedVersion(tx, update, parts, rows))
  if (version !== undefined) return version

  const current = yield* compare(tx, at, key, parts().isExpected)
  const actual = current && toVersion(at, current.version)
  if (!current?.matches) throw new HoldfastError('VERSION_CONFLICT', { table: at.table, expected, actual })
  const hasTypes = binding.hasTypes()
  if (hasTypes === undefined || (yield* compare(tx, at, key, hasTypes))?.matches) {
    // The read has a newer snapshot than the UPDATE, so the row may have got this version in between. An UPDATE that a
    // trigger may have skipped is not repeated, because that trigger would run twice.
    if (!tx.store.dialect.singleWriter && (yield* query(tx, selectIfPlain(tx, at))).length > 0)
      return yield* write(tx, update, binding)
    throw new HoldfastError('STATEMENT_FAILED', {
      hint:
        `the row of "${at.table}" has the expected version, but a trigger or row security skipped the update, ` +
        'or the row only got that version just after the update',
    })
  }
  binding.distrust?.()
  // The UPDATE has locked the table against migrations, so the types of this lookup need no verification.
  return yield* write(tx, update, {
    ...(yield* lookUpBinding(tx, update, binding.shape)),
    hasTypes: () => undefined,
  })
}

/**
 * Returns the version that an UPDATE has stored, or undefined if it has found no row.
 * @throws CONFIG_INVALID or SERIALIZATION_FAILURE if a trigger has kept the version from growing
 */
function* storedVersion(
  tx: Transaction,
  { at, key: oldKey, changes }: Update,
  parts: () => VersionSql,
  rows: readonly Updated[],
): Steps<Version | undefined> {
  const updated = onlyRow(at, rows)
  if (updated === undefined) return undefined
  // With an INSTEAD OF trigger, two concurrent updates could both pass the version check.
  if (updated.triggers.includes('instead'))
    throw invalidColumn(
      at,
      'an INSTEAD OF trigger replaces the update; update the base table of the view instead',
    )
  const key = () => keyAfter(oldKey, changes as Changes)
  const stored = updated.triggers.includes('after')
    ? yield* compare(tx, at, key(), parts().isGreater)
    : updated
  const version = stored && toVersion(at, stored.version)
  if (stored?.matches) return version
  const { isOvertaken } = parts()
  if (isOvertaken && (yield* compare(tx, at, key(), isOvertaken))?.matches) {
    const cause = new Error(
      `a trigger of "${at.table}" set the version to now(), which is not later than the previous version`,
    )
    throw new HoldfastError('SERIALIZATION_FAILURE', undefined, { cause })
  }
  throw invalidColumn(at, "the update did not store a greater version; check the table's triggers")
}

/** The schema check usually knows. Otherwise this asks the server once, because these calls work without a migration. */
function* hasCitus(tx: Transaction): Steps<boolean> {
  const { dialect, schemaCheck } = tx.store
  if (dialect.name !== 'postgres') return false
  schemaCheck.hasCitus ??= (yield* query(tx, sql.raw(`select 1 as found where ${HAS_CITUS}`))).length > 0
  return schemaCheck.hasCitus
}

const TEXT = 'holdfast_version_text'

/** The statement is not prepared, because it would then keep the key's type after a migration has changed it. */
function* compare(
  tx: Transaction,
  at: VersionColumn,
  key: RowKey,
  condition: Sql,
): Steps<Compared | undefined> {
  const select = sql`select ${compared(versionText(tx, at), condition)} from ${tableOf(at)} where ${equalTo(key)}`
  return onlyRow(at, yield* query<Compared>(tx, replanned(select)))
}

function toVersion(at: VersionColumn, value: unknown): Version {
  if (at.kind === 'timestamp' && typeof value === 'string') return value
  if (at.kind === 'counter') {
    // Prisma returns a `numeric` as an object of decimal.js.
    const isDecimal = typeof value === 'object' && value !== null && 'toFixed' in value
    const version = isDecimal ? String(value) : asVersion(value as GivenVersion)
    if (isCounter(version)) return version
    if (Number.isInteger(value)) {
      throw new HoldfastError('UNSUPPORTED', {
        reason: `the driver rounded the version of "${at.table}" to a number; remove its type parser for bigint (int8)`,
      })
    }
  }
  throw invalidColumn(at, value === undefined ? 'the column does not exist' : `its value is not a ${at.kind}`)
}

function isCounter(version: unknown): boolean {
  return typeof version === 'string' && /^-?\d+$/.test(version)
}

function checkUpdate(
  { column, kind }: VersionColumn,
  key: RowKey,
  expected: Version,
  changes: Changes,
): void {
  checkArguments(
    'updateVersioned',
    (kind === 'counter'
      ? isCounter(expected)
      : typeof expected === 'string' && expected !== '' && !isCounter(expected)) ||
      `expected must be the version of a ${kind} column, as readVersioned returns it, got ${show(expected)}`,
    Object.keys(changes).length > 0 || 'changes is empty',
    !Object.hasOwn(changes, column) || `changes must not contain the version column "${column}"`,
    !Object.hasOwn(key, column) || `key must not contain the version column "${column}"`,
  )
  const message = 'the value is undefined; omit it to leave the column unchanged'
  const issues = Object.keys(changes)
    .filter((name) => changes[name] === undefined)
    .map((name) => ({ path: `$.${name}`, message }))
  if (issues.length > 0) throw new HoldfastError('PAYLOAD_INVALID', { subject: 'changes', issues })
}

/** @throws CONFIG_INVALID if the table name or the key is invalid */
export function checkRow(subject: string, table: string, key: RowKey): void {
  const named = isObject('key', key)
  checkArguments(
    subject,
    isName('table', table, 1_000),
    named === true ? Object.keys(key).length > 0 || 'key is empty' : named,
  )
}

/** Returns the row's key after the update, which might have changed key columns. */
export function keyAfter(key: RowKey, changes: Changes): RowKey {
  return {
    ...key,
    ...Object.fromEntries(Object.entries(changes).filter(([name]) => Object.hasOwn(key, name))),
  } as RowKey
}

function onlyRow<R>({ table }: VersionColumn, rows: readonly R[]): R | undefined {
  checkArguments(
    'version',
    rows.length <= 1 || `the key matches ${rows.length} rows of "${table}"; it must be unique`,
  )
  return rows[0]
}
