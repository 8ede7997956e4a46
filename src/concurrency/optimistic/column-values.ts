import { types } from 'node:util'
import { checkArguments } from '../../core/validation/arguments.ts'
import { encodeJson } from '../../core/validation/json.ts'
import { Sql, type SqlValue, sql } from '../../store/sql/sql.ts'
import type { Columns } from './column-types.ts'

/**
 * Returns the SQL value for a changed column. The encoding depends on the column's type. Otherwise a JSON
 * column would silently store the wrong value: drivers send an empty array as `{}`, which is a JSON object,
 * and the string "10115" would become a number. SQLite has no `columns`, and takes JSON as text.
 * @throws CONFIG_INVALID if the column cannot hold the value; PAYLOAD_INVALID if JSON would change it
 */
export function columnValue(columns: Columns | undefined, name: string, value: unknown): SqlValue | Sql {
  if (columns === undefined) return isStructured(value) ? jsonText(name, value) : (value as SqlValue)
  const { type = '', isNullable } = columns.get(name) ?? {}
  if (!isJson(type)) {
    checkArguments(
      'updateVersioned',
      !isStructured(value) ||
        (type.endsWith('[]') && Array.isArray(value)) ||
        `"${name}" is not a column that can hold ${Array.isArray(value) ? 'an array' : 'an object'}`,
    )
    return value as SqlValue
  }
  if (needsJsonEncoding(value)) return sql`${jsonText(name, value)}::text::${sql.raw(type)}`
  if (value !== null) return value as SqlValue
  // Drivers return both SQL NULL and JSON null as `null`, so writing `null` back must keep whichever is stored.
  const stored = sql.ident(name)
  return isNullable ? sql`case when ${stored}::text = 'null' then ${stored} end` : sql`'null'`
}

/** False for numbers and booleans, which are written the same way in JSON, and for SQL expressions. */
export function dependsOnType(value: unknown): boolean {
  return !(value instanceof Sql || ['number', 'bigint', 'boolean'].includes(typeof value))
}

export function isJson(type: string): boolean {
  return type === 'json' || type === 'jsonb'
}

export function needsJsonEncoding(value: unknown): boolean {
  return isStructured(value) || typeof value === 'string' || types.isDate(value)
}

export function jsonText(name: string, value: unknown): string {
  return encodeJson(`the value of "${name}"`, value, Number.POSITIVE_INFINITY)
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
