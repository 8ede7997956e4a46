/**
 * The three forms of a versioned UPDATE. Each looks for triggers and verifies the columns' types when it runs.
 *
 * - full: works on every table. It returns the table's triggers, and the caller rolls back if a check fails.
 * - lean: for a connection that does not prepare, where planning those checks would cost more than the update. It
 *   leaves them to a stored function, whose plan PostgreSQL keeps.
 * - alone: commits by itself, so no caller can roll it back. It only writes if nothing could need a rollback.
 */
import { compileSql, literal, type Sql, type SqlValue, sql } from '../../store/sql/sql.ts'
import { equalTo } from '../../store/sql/where.ts'
import type { Row, Store } from '../../store/store.ts'
import {
  type Column,
  quotedTable,
  tableOf,
  tableOid,
  type VersionColumn,
  versionSql,
  versionText,
} from './column.ts'
import type { Columns } from './column-types.ts'
import type { Form, RememberedTypes, Template } from './shape.ts'
import { typedParameter, typedValue } from './typed-values.ts'

export interface Update {
  readonly at: VersionColumn
  readonly key: Readonly<Record<string, SqlValue>>
  readonly expected: string
  readonly changes: Row
  /** Undefined until the server has been asked. */
  readonly isOnCitus: boolean | undefined
  /** True if the form `alone` has changed nothing. That is too rare to prepare another statement for it. */
  readonly isRepeat: boolean
}

/** The values of an update, as parameters or expressions. */
interface Operands {
  readonly key: Readonly<Record<string, SqlValue | Sql>>
  readonly changes: Readonly<Record<string, SqlValue | Sql>>
  readonly expected: string
}

/** All columns are text, because drivers and their type parsers disagree about other types. */
export interface Compared {
  readonly version: string | null
  readonly matches: 'yes' | null
}

export interface Updated extends Compared {
  readonly triggers: string
}

export function compared(version: Sql, condition: Sql): Sql {
  return sql`${version} as version, case when ${condition} then 'yes' end as matches`
}

export function fullStatement(
  store: Store,
  { at, isOnCitus }: Update,
  operands: Operands,
  columns: Columns | undefined,
  hasTypes: Sql | undefined,
): Sql {
  const column = columns?.get(at.column)
  const { next, isExpected, isGreater, triggers } = versionSql({ store }, at, operands.expected, column)
  const update = updateWhere(at, operands, next, [isExpected, hasTypes])
  const checks = sql`${compared(versionText({ store }, at, column), isGreater)}, ${triggers} as triggers`
  // Citus allows only immutable functions in RETURNING, so the checks go outside the UPDATE. Elsewhere, that
  // form would fail for a table with a rule.
  return isOnCitus
    ? sql`with updated as (${update} returning ${sql.ident(at.column)}) select ${checks} from updated`
    : sql`${update} returning ${checks}`
}

/** A concurrent update waits for the row, and then no longer finds the expected version. */
function updateWhere(at: VersionColumn, operands: Operands, next: Sql, conditions: (Sql | undefined)[]): Sql {
  const assignments = [...Object.entries(operands.changes), [at.column, next] as const].map(
    ([name, value]) => sql`${sql.ident(name)} = ${value}`,
  )
  const all = [equalTo(operands.key), ...conditions].filter((one) => one !== undefined)
  return sql`
    update ${tableOf(at)}
    set ${sql.join(assignments)}
    where ${sql.join(all, ' and ')}`
}

/** The forms `lean` and `alone` need an integer, because adding one to a `numeric` may round to the same value. */
export function fitsShortForms({ at, expected }: Update, { columns }: RememberedTypes): boolean {
  return expected.length <= BIGINT_DIGITS && INTEGERS.includes(columns.get(at.column)?.type ?? '')
}

const BIGINT_DIGITS = 18
const INTEGERS = ['smallint', 'integer', 'bigint']

function shortUpdate(at: VersionColumn, operands: Operands, hasTypes: Sql | undefined): Sql {
  const version = sql.ident(at.column)
  const isExpected = sql`${version} = ${operands.expected}::text::bigint`
  return sql`${updateWhere(at, operands, sql`${version} + 1`, [isExpected, hasTypes])}
    returning ${version}::text as version`
}

/** The condition of the form `lean`. It is false if a type differs, and fails if the table has a trigger that matters. */
export function storedCheck(store: Store, at: VersionColumn, columns: Columns): Sql {
  const oids = `{${[...columns.values()].map(({ oid }) => oid)}}`
  const names = `{${[...columns.keys()].map((name) => `"${name.replaceAll(/["\\]/g, '\\$&')}"`)}}`
  const given = [quotedTable({ store }, at), names, oids].map(literal).join(', ')
  return sql`${store.table('can_update')}(${sql.raw(given)})`
}

export const NEEDS_TRANSACTION = 'holdfast will repeat this update in a transaction'

/**
 * The statement fails if two rows match, because a scalar subquery allows only one. It also fails if the table is not
 * plain: merely matching no row would still commit the writes of a statement trigger. CONCAT keeps the planner from
 * evaluating the invalid cast.
 */
function aloneStatement(store: Store, at: VersionColumn, operands: Operands, hasTypes: Sql | undefined): Sql {
  return sql`
    with updated as (${shortUpdate(at, operands, hasTypes)})
    select case
      when ${isPlain(store, at)} then (select version from updated)
      else concat(${sql.raw(literal(NEEDS_TRANSACTION))})::integer::text
    end as version`
}

/** At a higher level, a statement that has waited for a migration would read the catalog as it was before. */
const SEES_CATALOG = sql`current_setting('transaction_isolation') = 'read committed'`

/** The condition that nothing can change or replace an UPDATE of the table. Bit 16 of `tgtype` is UPDATE. */
function isPlain(store: Store, at: VersionColumn): Sql {
  return sql`${SEES_CATALOG} and exists (
    select
    from pg_class as c
    where c.oid = ${tableOid({ store }, at)}
      and relkind = 'r'
      and not (relhasrules or relhassubclass)
      and not exists (select from pg_trigger where tgrelid = c.oid and tgtype & 16 = 16 and not tgisinternal)
  )`
}

/** Returns a query that has a row if the form can be expected to work. It needs no permissions, and no migration. */
export function selectIfSuits(store: Store, at: VersionColumn, form: 'lean' | 'alone'): Sql {
  if (form === 'alone') return sql`select 1 as suits where ${isPlain(store, at)}`
  const { dialect, schema } = store
  const signature = `${compileSql(store.table('can_update'), dialect).text}(regclass, name[], oid[])`
  const mayUseSchema =
    schema === undefined
      ? sql`true`
      : sql`has_schema_privilege(to_regnamespace(${dialect.quoteName(schema)}::text)::oid, 'usage')`
  return sql`
    select 1 as suits
    where ${SEES_CATALOG}
      and case when ${mayUseSchema} then has_function_privilege(to_regprocedure(${signature}::text)::oid, 'execute') end
      and not exists (
        select
        from pg_trigger
        where tgrelid = ${tableOid({ store }, at)} and tgtype & 16 = 16 and tgtype & 3 <> 3 and not tgisinternal
      )`
}

/** Returns the parameters for `rememberedStatement`, or undefined if a value might not fit its remembered type. */
export function parametersOf(update: Update, { columns }: RememberedTypes): SqlValue[] | undefined {
  const parameters: SqlValue[] = [update.expected]
  for (const row of [update.key, update.changes])
    for (const name of Object.keys(row)) {
      const value = typedValue(columns.get(name) as Column, row[name])
      if (value === undefined) return undefined
      parameters.push(value)
    }
  return parameters
}

export function rememberedStatement(
  store: Store,
  update: Update,
  types: RememberedTypes,
  form: Form,
  parameters: readonly SqlValue[],
): Sql {
  return types.templates.getOrInsertComputed(form, () => templateOf(store, update, types, form))(parameters)
}

/** Builds the statement with a slot for each parameter, in the order of `parametersOf`. */
function templateOf(
  store: Store,
  update: Update,
  { columns, hasTypes }: RememberedTypes,
  form: Form,
): Template {
  let slots = 0
  const nextSlot = () => new Slot(slots++) as never
  const slotsFor = (row: Row) =>
    Object.fromEntries(
      Object.keys(row).map((name) => [name, typedParameter(columns.get(name) as Column, nextSlot())]),
    )
  const operands = { expected: nextSlot(), key: slotsFor(update.key), changes: slotsFor(update.changes) }
  const build = {
    full: () => fullStatement(store, update, operands, columns, hasTypes),
    lean: () => shortUpdate(update.at, operands, storedCheck(store, update.at, columns)),
    alone: () => aloneStatement(store, update.at, operands, hasTypes),
  }
  return toTemplate(store, build[form]())
}

class Slot {
  readonly index: number

  constructor(index: number) {
    this.index = index
  }
}

/** No text or name that PostgreSQL accepts contains a NUL, so that can mark the parameters. */
function toTemplate({ dialect }: Store, statement: Sql): Template {
  const { text, values } = compileSql(statement, { quoteName: dialect.quoteName, placeholder: () => '\0' })
  const strings = text.split('\0') as unknown as TemplateStringsArray
  return (parameters) =>
    sql(
      strings,
      ...values.map((value) => (value instanceof Slot ? (parameters[value.index] as SqlValue) : value)),
    )
}
