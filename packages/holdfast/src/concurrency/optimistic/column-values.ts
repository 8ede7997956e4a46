import { types } from 'node:util'
import { checkArguments } from '../../core/validation/arguments.ts'
import { encodeJson } from '../../core/validation/json.ts'
import { compileSql, Sql, type SqlValue, sql } from '../../store/sql/sql.ts'
import type { Transaction } from '../../store/store.ts'
import { query, type Steps } from '../../store/transaction/steps.ts'
import { tableOf, type VersionColumn } from './column.ts'

/**
 * Returns the SQL value for each changed column. A driver encodes an array as a PostgreSQL array whatever the
 * column is, and `{}` is also valid JSON. For arrays and objects, the type of the column therefore decides.
 * @throws CONFIG_INVALID if the column cannot hold the value; PAYLOAD_INVALID if JSON would change it
 */
export function* columnValues(
  tx: Transaction,
  at: VersionColumn,
  changes: Readonly<Record<string, unknown>>,
): Steps<(readonly [string, SqlValue | Sql])[]> {
  const entries = Object.entries(changes)
  if (!entries.some(([, value]) => isStructured(value))) return entries as [string, SqlValue][]
  const kinds = tx.store.dialect.name === 'postgres' ? yield* structuredColumns(tx, at) : undefined
  return entries.map(([name, value]) => {
    const kind = kinds?.get(name)
    if (!isStructured(value) || (kind === 'array' && Array.isArray(value))) return [name, value as SqlValue]
    checkArguments(
      'updateVersioned',
      kinds === undefined ||
        kind === 'json' ||
        kind === 'jsonb' ||
        `"${name}" is not a column that can hold ${Array.isArray(value) ? 'an array' : 'an object'}`,
    )
    const text = encodeJson(`the value of "${name}"`, value, Number.POSITIVE_INFINITY)
    return [name, kind === undefined ? text : sql`${text}::text::${sql.raw(kind)}`]
  })
}

function isStructured(value: unknown): boolean {
  return (
    typeof value === 'object' &&
    value !== null &&
    !types.isDate(value) &&
    !types.isUint8Array(value) &&
    !(value instanceof Sql)
  )
}

/** Returns the columns that hold arrays or JSON, also through a domain. */
function* structuredColumns(
  tx: Transaction,
  at: VersionColumn,
): Steps<Map<string, 'array' | 'json' | 'jsonb'>> {
  const rows = yield* query<{ name: string; kind: 'array' | 'json' | 'jsonb' }>(
    tx,
    sql`select a.attname::text as name, case when t.typcategory = 'A' then 'array' else b.typname::text end as kind
      from pg_attribute a join pg_type t on t.oid = a.atttypid join pg_type b on b.oid = coalesce(nullif(t.typbasetype, 0), t.oid)
      where a.attrelid = ${compileSql(tableOf(at), tx.store.dialect).text}::text::regclass and (t.typcategory = 'A' or b.typname in ('json', 'jsonb'))`,
  )
  return new Map(rows.map(({ name, kind }) => [name, kind]))
}
