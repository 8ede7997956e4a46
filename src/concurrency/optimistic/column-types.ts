/** Looks up the types of a table's columns on PostgreSQL, and verifies them in an UPDATE. */
import { type Sql, sql } from '../../store/sql/sql.ts'
import type { Transaction } from '../../store/store.ts'
import { query, type Steps } from '../../store/transaction/steps.ts'
import { type Column, quotedTable, tableOid, typeRow, type VersionColumn } from './column.ts'

export type Columns = ReadonlyMap<string, Column>

/** Returns those of the named columns that exist, sorted by name. */
export function* lookUpColumns(tx: Transaction, at: VersionColumn, names: readonly string[]): Steps<Columns> {
  const rows = yield* query<ColumnRow>(
    tx,
    sql`
      select
        attname::text as name,
        format_type(coalesce(nullif(typbasetype, 0), atttypid), null) as type,
        atttypid::text as oid,
        typbasetype::text as base,
        greatest(atttypmod, typtypmod) as modifier,
        attnotnull::text as required,
        (attrelid = (select typrelid from pg_type where oid = to_regtype(${quotedTable(tx, at)}::text)))::text as named
      from pg_attribute, ${typeRow(sql`atttypid`)}
      where attrelid = ${tableOid(tx, at)}
        and attname = any(${names}::text[])`,
  )
  const columns = new Map<string, Column>()
  for (const row of rows.sort((a, b) => (a.name < b.name ? -1 : 1))) {
    const { name, oid, required, named } = row
    const { type, modifier } = yield* baseType(tx, row)
    columns.set(name, {
      name,
      type,
      oid,
      modifier: Number(modifier),
      isNullable: required === 'false',
      hasRowType: named === 'true',
    })
  }
  return columns
}

interface TypeRow extends Pick<Column, 'type' | 'modifier'> {
  /** The oid of the base type if the column's type is a domain, and otherwise '0'. */
  readonly base: string
}

/** Booleans are text, because drivers and their type parsers disagree about other types. */
interface ColumnRow extends TypeRow {
  readonly name: string
  readonly oid: string
  readonly required: 'true' | 'false'
  readonly named: 'true' | 'false' | null
}

/** Types with a lower oid are built in, and none of them is a domain. */
const FIRST_DOMAIN_OID = 10_000

/** Follows a domain over another domain. That is rare, and a recursive lookup would take twice as long to plan. */
function* baseType(tx: Transaction, row: TypeRow): Steps<TypeRow> {
  if (Number(row.base) < FIRST_DOMAIN_OID) return row
  const [next] = yield* query<TypeRow>(
    tx,
    sql`
      select format_type(typbasetype, null) as type, typbasetype::text as base, typtypmod as modifier
      from pg_type
      where oid = ${row.base}::text::oid
        and typtype = 'd'`,
  )
  return next === undefined ? row : yield* baseType(tx, next)
}

export function canVerify(columns: readonly Column[]): boolean {
  return columns.length > 0 && columns.every(({ hasRowType }) => hasRowType)
}

/**
 * Returns the condition that the table's columns have these types. It takes them from the table's row type, because a
 * role may update a column that it must not read. For a domain, COALESCE makes `pg_typeof` return the base type. Names
 * are compared instead of oids, because each tenant's enum has its own oid.
 */
export function typesCondition(tx: Transaction, at: VersionColumn, columns: readonly Column[]): Sql {
  const row = `(null::${quotedTable(tx, at)})`
  const actual = columns.map(
    ({ name }) => `pg_typeof(coalesce(${row}.${tx.store.dialect.quoteName(name)}, null))`,
  )
  const expected = columns.map(({ type }) => type)
  return sql`concat_ws(',', ${sql.raw(actual.join(', '))}) = ${expected.join()}::text`
}
