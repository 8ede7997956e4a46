import { types } from 'node:util'
import { checkArguments } from '../../core/validation/arguments.ts'
import { engineOf } from '../../store/orm/engine-of.ts'
import { sql } from '../../store/sql/sql.ts'
import type { Transaction } from '../../store/store.ts'
import { query, type Steps } from '../../store/transaction/steps.ts'
import { tableOid, typeRow, type VersionColumn } from './column.ts'

/**
 * Rejects a Date for a column without a time zone, if the library takes that column as UTC and its driver as
 * local time. The Date may have come from either of them, so any conversion would shift it for some callers.
 */
export function* checkDates(
  subject: string,
  tx: Transaction,
  at: Pick<VersionColumn, 'table'>,
  values: readonly [string, unknown][],
): Steps<void> {
  const { library } = engineOf(tx.store)
  if (tx.store.dialect.name !== 'postgres' || !library?.ambiguousDateTypes.length) return
  const names = values.filter(([, value]) => hasDate(value)).map(([name]) => name)
  if (names.length === 0 || isUtcAllYear(tx.store.clock.now())) return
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
      select name::text from chain where id = any(${`{${library.ambiguousDateTypes}}`}::text::regtype[])`,
  )
  checkArguments(
    subject,
    ...columns.map(
      ({ name }) =>
        !names.includes(name) ||
        `"${name}" has no time zone, and ${library.name} and its driver assume different ones, so this Date could ` +
          `shift; run the process with TZ=UTC, or pass the text to be stored (date.toISOString() for a Date from ${library.name})`,
    ),
  )
}

function hasDate(value: unknown): boolean {
  return Array.isArray(value) ? value.some(hasDate) : types.isDate(value)
}

/** Checks both seasons, so that code which passes its tests in London's winter does not throw in summer. */
function isUtcAllYear(nowMs: number): boolean {
  const year = new Date(nowMs).getFullYear()
  return [0, 6].every((month) => new Date(year, month).getTimezoneOffset() === 0)
}
