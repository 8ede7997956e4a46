/**
 * The SQL for a version column. The Python package must compute the same versions, because Python and
 * TypeScript services can update the same table.
 */

import { HoldfastError, isHoldfastError } from '../../core/errors/errors.ts'
import { isError } from '../../core/errors/thrown.ts'
import { engineOf } from '../../store/orm/engine-of.ts'
import { evaluatedOnce } from '../../store/sql/planner.ts'
import { compileSql, type Sql, sql } from '../../store/sql/sql.ts'
import type { Transaction } from '../../store/store.ts'
import { query, type Steps } from '../../store/transaction/steps.ts'

export interface VersionColumn {
  /** The table's name, with or without a schema: `orders` or `shop.orders`. */
  readonly table: string
  readonly column: string
  readonly kind: 'counter' | 'timestamp'
  readonly timeZone?: 'session' | 'utc' | undefined
}

/**
 * The SQL expressions for one update. Versions are compared in the database, because the text of a timestamp
 * depends on the time zone.
 */
export interface VersionSql {
  readonly next: Sql
  readonly isExpected: Sql
  readonly isGreater: Sql
  /**
   * Detects that a trigger moved the version backwards by storing `now()`, the transaction's start time. This
   * happens if a newer transaction updated the row first. A retry fixes it.
   */
  readonly isOvertaken?: Sql | undefined
  /**
   * Lists the table's update triggers in one text, as `after` (AFTER) or `instead` (INSTEAD OF). With an AFTER
   * trigger, the row must be read again, because RETURNING does not show the trigger's changes.
   */
  readonly triggers: Sql
}

/**
 * Builds the SQL expressions that compare and increase the version. A timestamp on PostgreSQL needs its `column`.
 * @throws CONFIG_INVALID if that column is missing or is not a timestamp
 */
export function versionSql(
  tx: Pick<Transaction, 'store'>,
  at: VersionColumn,
  expected: string,
  column: Column | undefined,
): VersionSql {
  const name = sql.ident(at.column)
  if (tx.store.dialect.name === 'sqlite')
    return inSqlite(name, at.kind === 'counter' ? BigInt(expected) : expected)
  const { type, next, digits } =
    at.kind === 'counter'
      ? { type: NUMERIC, next: sql`${name} + 1`, digits: 0 }
      : postgresTimestamp(tx, at, expected, column)
  const value = sql`${expected}::text::${type}`
  const rounded = (instant: Sql) => sql`${instant}::${type}(${sql.raw(String(digits))})`
  return {
    next,
    isExpected: sql`${name} = ${value}`,
    isGreater: sql`${name} > ${value}`,
    // If the column stores only whole seconds, a retry does not help: it would store the same value.
    isOvertaken:
      digits === 0
        ? undefined
        : sql`
            ${name} = ${rounded(sql`now()`)}
            and ${value} <> now()
            and ${value} <= ${rounded(sql`clock_timestamp()`)}`,
    // The bits of tgtype: 2 is BEFORE, 16 is UPDATE, 64 is INSTEAD OF. Planning `max` would cost more than the update.
    triggers: sql`array(
      select case when tgtype & 18 <> 16 then null when tgtype & 64 = 0 then 'after' else 'instead' end
      from pg_trigger
      where tgrelid = ${oidOf(tx, at)}
        and not tgisinternal
    )::text`,
  }
}

const NUMERIC = sql`numeric`

const COUNTER_TYPES = ['smallint', 'integer', 'bigint', 'numeric']

/**
 * Returns SQL that selects the version as text, or NULL if the column's type does not match `kind`. If the type is
 * `known`, the server need not check it.
 */
export function versionText(
  tx: Pick<Transaction, 'store'>,
  { column, kind }: VersionColumn,
  known?: Column,
): Sql {
  const name = sql.ident(column)
  if (known !== undefined && (kind === 'timestamp' || COUNTER_TYPES.includes(known.type)))
    return sql`${name}::text`
  if (tx.store.dialect.name === 'sqlite') {
    return kind === 'counter'
      ? sql`case when typeof(${name}) = 'integer' then cast(${name} as text) end`
      : sql`case when typeof(${name}) = 'text' and julianday(${name}) is not null then ${name} end`
  }
  // int2, int4, int8 and numeric, or timestamp and timestamptz. PostgreSQL would parse each name at each execution.
  const types = kind === 'counter' ? sql`'{21,23,20,1700}'` : sql`'{1114,1184}'`
  // If the column's type was defined with CREATE DOMAIN, COALESCE makes `pg_typeof` return the base type.
  return sql`case when pg_typeof(coalesce(${name}, null))::oid = any(${types}::oid[]) then ${name}::text end`
}

export function tableOf({ table }: Pick<VersionColumn, 'table'>): Sql {
  return sql.ident(...table.split('.'))
}

export function quotedTable({ store }: Pick<Transaction, 'store'>, at: Pick<VersionColumn, 'table'>): string {
  return compileSql(tableOf(at), store.dialect).text
}

function oidOf(tx: Pick<Transaction, 'store'>, at: Pick<VersionColumn, 'table'>): Sql {
  return sql`${quotedTable(tx, at)}::text::regclass::oid`
}

/** Returns a query that has a row if an UPDATE of the table changes every row that it matches, and can skip none. */
export function selectIfPlain(tx: Pick<Transaction, 'store'>, at: VersionColumn): Sql {
  return sql`
    select 1 as is_plain
    from pg_class as c
    where c.oid = ${tableOid(tx, at)}
      and relkind = 'r'
      and not (relrowsecurity or relhasrules or relhassubclass)
      and not exists (select from pg_trigger where tgrelid = c.oid and tgtype & 18 = 18)`
}

/** Hides the table's oid from the planner, which would otherwise plan a catalog query again at each execution. */
export function tableOid(tx: Pick<Transaction, 'store'>, at: Pick<VersionColumn, 'table'>): Sql {
  return evaluatedOnce(oidOf(tx, at))
}

/** Joins one row of `pg_type` by index. With a plain join, PostgreSQL scans all types unless the schema is large. */
export function typeRow(oid: Sql): Sql {
  return sql`lateral (select typbasetype, typtypmod, typelem from pg_type where oid = ${oid} limit 1) as type`
}

/** A column on PostgreSQL. A domain is described by its base type. */
export interface Column {
  readonly name: string
  /** The type as `pg_typeof` prints it, such as `character` or `integer[]`. */
  readonly type: string
  /** The oid of the declared type, which may be a domain. */
  readonly oid: string
  /** The precision of a timestamp, or -1 for the default. */
  readonly modifier: number
  readonly isNullable: boolean
  /** False if the table's name means another type than its row type, as the name `line` does. */
  readonly hasRowType: boolean
}

/**
 * Runs a statement that uses the version column.
 * @throws CONFIG_INVALID if the column does not exist or has the wrong type
 */
export function* queryColumn<R extends object>(
  tx: Pick<Transaction, 'query'>,
  at: VersionColumn,
  statement: Sql,
): Steps<R[]> {
  try {
    return yield* query<R>(tx, statement)
  } catch (cause) {
    if (!isHoldfastError(cause, 'STATEMENT_FAILED') || !isError(cause.cause)) throw cause
    const { sqlState } = cause.details
    const { message } = cause.cause
    if (sqlState === '42883' && message.endsWith(' = numeric'))
      throw invalidColumn(at, 'its type is not a counter', { cause })
    const missing = (sqlState === '42703' ? /"(.+?)"/ : /no such column: "?([^"]+)/).exec(message)?.[1]
    throw missing === at.column ? invalidColumn(at, 'the column does not exist', { cause }) : cause
  }
}

export function invalidColumn(
  { table, column }: VersionColumn,
  reason: string,
  options?: ErrorOptions,
): HoldfastError<'CONFIG_INVALID'> {
  const problems = [`"${column}" of "${table}" cannot be used as a version column: ${reason}`]
  return new HoldfastError('CONFIG_INVALID', { subject: 'version', problems }, options)
}

const TIMESTAMP_TYPES = new Map([
  ['timestamp without time zone', 'timestamp'],
  ['timestamp with time zone', 'timestamptz'],
])

function postgresTimestamp(
  tx: Pick<Transaction, 'store'>,
  at: VersionColumn,
  expected: string,
  column: Column | undefined,
): { type: Sql; next: Sql; digits: number } {
  if (column === undefined) throw invalidColumn(at, 'the column does not exist')
  const name = TIMESTAMP_TYPES.get(column.type)
  if (name === undefined) throw invalidColumn(at, `the type ${column.type} is not a timestamp`)
  const digits = column.modifier < 0 ? 6 : column.modifier
  const isUtc = at.timeZone === undefined ? engineOf(tx.store).library?.writesUtc : at.timeZone === 'utc'
  // In an UPDATE, Citus rejects `clock_timestamp()`, and adding an interval to a column. So the step is added to
  // the expected version, which the column must equal.
  const zone = isUtc && name === 'timestamp' ? " at time zone 'utc'" : ''
  const now = sql.raw(`(statement_timestamp()${zone})::${name}(${digits})`)
  const step = sql.raw(`interval '${10 ** (6 - digits)} microseconds'`)
  const type = sql.raw(name)
  return { type, next: sql`greatest(${now}, ${expected}::text::${type} + ${step})`, digits }
}

function inSqlite(name: Sql, expected: bigint | string): VersionSql {
  // RETURNING does not show changes made by SQLite's triggers. Always assume a trigger, because reading the
  // row again is cheaper than searching the schema.
  const common = { isExpected: sql`${name} = ${expected}`, triggers: sql`'after'` }
  if (typeof expected === 'bigint')
    return { ...common, next: sql`${name} + 1`, isGreater: sql`${name} > ${expected}` }
  const form = expected.includes('T') ? sql`'%Y-%m-%dT%H:%M:%fZ'` : sql`'%Y-%m-%d %H:%M:%f'`
  const later = sql`max(strftime(${form}, 'now'), strftime(${form}, ${name}, '+0.001 seconds'))`
  return {
    ...common,
    // SQLite does not enforce column types. If the value is not a timestamp, leave it unchanged. The caller
    // then rejects the update, because the version did not increase.
    next: sql`case when ${name} glob ${'????-??-??[ T]*'} then coalesce(${later}, ${name}) else ${name} end`,
    isGreater: sql`julianday(${name}) > julianday(${expected})`,
  }
}
