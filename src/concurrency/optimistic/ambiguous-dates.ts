/**
 * Some libraries take a column without a time zone as UTC, while their driver takes it as local time. A Date for
 * such a column may have come from either of them.
 */

import { types } from 'node:util'
import { checkArguments } from '../../core/validation/arguments.ts'
import { engineOf } from '../../store/orm/engine-of.ts'
import { sql } from '../../store/sql/sql.ts'
import type { Store, Transaction } from '../../store/store.ts'
import { query, type Steps } from '../../store/transaction/steps.ts'
import { tableOid, typeRow, type VersionColumn } from './column.ts'

type Reader = Pick<Transaction, 'store' | 'query'>
type Table = Pick<VersionColumn, 'table'>

/** The Dates in the rows that Holdfast has returned, which the driver has read as local time. */
const driverDates = new WeakSet<Date>()

export function noteDriverDates<R>(tx: Reader, row: R): R {
  if (engineOf(tx.store).library?.ambiguousDateTypes.length)
    for (const value of Object.values(row ?? {}).flat()) if (types.isDate(value)) driverDates.add(value)
  return row
}

/** Replaces each ambiguous Date of a search with the stored text. It is the library's, unless Holdfast has read it. */
export function* withStoredDates<Key extends object>(tx: Reader, at: Table, key: Key): Steps<Key> {
  const values = Object.entries(key)
  const names = yield* ambiguousColumns(tx, at, values)
  if (names.length === 0) return key
  const stored = values.map(([name, value]) => [name, names.includes(name) ? storedText(value) : value])
  return Object.fromEntries(stored)
}

/** PostgreSQL ignores the final Z for a type without a time zone. */
function storedText(value: unknown): unknown {
  if (Array.isArray(value)) return value.map(storedText)
  if (!types.isDate(value) || Number.isNaN(value.getTime())) return value
  const offsetMs = driverDates.has(value) ? value.getTimezoneOffset() * 60_000 : 0
  return new Date(value.getTime() - offsetMs).toISOString()
}

/** Rejects an ambiguous Date in an update. A copy of the driver's Date would otherwise be stored hours off. */
export function* checkDates(tx: Reader, at: Table, values: readonly [string, unknown][]): Steps<void> {
  for (const name of yield* ambiguousColumns(tx, at, values)) {
    const library = engineOf(tx.store).library?.name
    checkArguments(
      'updateVersioned',
      `"${name}" has no time zone, and ${library} and its driver assume different ones, so this Date could ` +
        `shift; run the process with TZ=UTC, or pass the text to be stored (date.toISOString() for a Date from ${library})`,
    )
  }
}

/** Returns the names of the values that are ambiguous if their column has no time zone. */
export function datesInDoubt(store: Store, values: readonly [string, unknown][]): string[] {
  if (store.dialect.name !== 'postgres' || !engineOf(store).library?.ambiguousDateTypes.length) return []
  const names = values.filter(([, value]) => hasDate(value)).map(([name]) => name)
  return names.length === 0 || isUtcAllYear(store.clock.now()) ? [] : names
}

function* ambiguousColumns(tx: Reader, at: Table, values: readonly [string, unknown][]): Steps<string[]> {
  const names = datesInDoubt(tx.store, values)
  if (names.length === 0) return []
  const { library } = engineOf(tx.store)
  // Follows domains to their base type, and arrays to the type of their elements.
  const columns = yield* query<{ name: string }>(
    tx,
    sql`
      with recursive chain (name, id) as (
        select attname, atttypid
        from pg_attribute
        where attrelid = ${tableOid(tx, at)}
        union all
        select name, coalesce(nullif(typbasetype, 0), typelem) from chain, ${typeRow(sql`id`)}
      )
      select name::text from chain where id = any(${`{${library?.ambiguousDateTypes}}`}::text::regtype[])`,
  )
  return columns.map(({ name }) => name).filter((name) => names.includes(name))
}

function hasDate(value: unknown): boolean {
  return Array.isArray(value) ? value.some(hasDate) : types.isDate(value)
}

/** Checks both seasons, so that code which passes its tests in London's winter does not throw in summer. */
function isUtcAllYear(nowMs: number): boolean {
  const year = new Date(nowMs).getFullYear()
  return [0, 6].every((month) => new Date(year, month).getTimezoneOffset() === 0)
}
