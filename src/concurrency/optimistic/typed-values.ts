/**
 * The parameters of a prepared UPDATE. A prepared statement keeps the types of its parameters, even after a migration
 * or for another tenant, so its text must spell them out. Otherwise it could round a `float8` to a former `real`.
 *
 * PostgreSQL converts a parameter before the statement has verified the types. A value that only fits a column's new
 * type would fail there, so `typedValue` returns undefined if that can happen. The update then looks the types up.
 */
import { types } from 'node:util'
import { type Sql, type SqlValue, sql } from '../../store/sql/sql.ts'
import type { Column } from './column.ts'
import { isJson, jsonText, needsJsonEncoding } from './column-values.ts'

/** Returns the parameter for `typedParameter`. */
export function typedValue(column: Column, value: unknown): SqlValue | undefined {
  if (isCommonType(column.type)) return isSurelyValid(column.type, value) ? (value as SqlValue) : undefined
  return isJson(column.type) ? asJson(column, value) : asText(value)
}

/** A key has a common type, which is converted at once, so that the planner can use it to choose an index and a partition. */
export function typedParameter(column: Column, value: SqlValue): Sql {
  if (isCommonType(column.type)) return sql`${value}::${castTo(column)}`
  // The planner cannot evaluate this CASE, so the text is only converted for a row that has passed the verification.
  return sql`case when now() is not null then ${value}::text end::${castTo(column)}`
}

/** In a cast, `character` and `bit` would mean a length of one, and cut the value. */
function castTo({ type }: Column): Sql {
  return sql.raw(WITHOUT_LENGTH.get(type) ?? type)
}

const WITHOUT_LENGTH = new Map([
  ['character', 'bpchar'],
  ['character[]', 'bpchar[]'],
  ['bit', '"bit"'],
  ['bit[]', '"bit"[]'],
])

/** True if we can tell which values the type accepts. Drivers may encode these types in their own way. */
export function isCommonType(type: string): boolean {
  return ACCEPTS.has(type.replace('[]', ''))
}

function isSurelyValid(type: string, value: unknown): boolean {
  if (value === null) return true
  if (!type.endsWith('[]')) return ACCEPTS.get(type)?.(value) ?? false
  return Array.isArray(value) && value.every((element) => isSurelyValid(type.slice(0, -2), element))
}

const ACCEPTS = new Map<string, (value: unknown) => boolean>([
  ['text', isScalar],
  ['character', isScalar],
  ['character varying', isScalar],
  ['smallint', (value) => isInteger(value, 16)],
  ['integer', (value) => isInteger(value, 32)],
  ['bigint', (value) => isInteger(value, 64)],
  ['boolean', (value) => typeof value === 'boolean'],
  ['uuid', (value) => typeof value === 'string' && /^[\da-f]{8}(?:-[\da-f]{4}){3}-[\da-f]{12}$/i.test(value)],
  ['bytea', types.isUint8Array],
  ['date', isInstant],
  ['timestamp without time zone', isInstant],
  ['timestamp with time zone', isInstant],
])

function isScalar(value: unknown): boolean {
  return ['string', 'number', 'bigint', 'boolean'].includes(typeof value)
}

function isInteger(value: unknown, bits: number): boolean {
  if (Number.isSafeInteger(value)) return Math.abs(value as number) < 2 ** (bits - 1)
  if (!isScalar(value) || !/^-?\d+$/.test(String(value))) return false
  const integer = BigInt(String(value))
  return BigInt.asIntN(bits, integer) === integer
}

const ISO_DATE =
  /^([1-9]\d{3}-\d\d-\d\d)(?:[ T](?:[01]\d|2[0-3])(?::[0-5]\d){1,2}(?:\.\d+)?(?:Z|[+-](?:0\d|1[0-4])(?::[0-5]\d)?)?)?$/

/** JavaScript turns February 30 into a day of March, so the day must survive being parsed. */
function isInstant(value: unknown): boolean {
  if (types.isDate(value)) return true
  const day = typeof value === 'string' ? ISO_DATE.exec(value)?.[1] : undefined
  return day !== undefined && new Date(day).toJSON()?.startsWith(day) === true
}

function asText(value: unknown): string | null | undefined {
  if (value === null) return null
  return isScalar(value) ? String(value) : undefined
}

/** What `null` means in a JSON column depends on its NOT NULL constraint, which the statement cannot verify. */
function asJson({ name }: Column, value: unknown): string | undefined {
  if (!needsJsonEncoding(value)) return asText(value) ?? undefined
  try {
    return jsonText(name, value)
  } catch {
    return undefined // the lookup reports the error, unless the column has become an array that takes this value
  }
}
