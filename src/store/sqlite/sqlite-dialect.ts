import type { Dialect } from '../sql/dialect.ts'
import { quoteName } from '../sql/quote-name.ts'
import { type SqlValue, sql } from '../sql/sql.ts'
import { NOW_MS } from '../sql/store-time.ts'

const SERIAL = 'serializable: one transaction writes at a time, and each reads one snapshot'

/** Needs WAL mode, and SQLite 3.43 or later for `octet_length`. */
export const sqliteDialect: Dialect = {
  name: 'sqlite',
  quoteName,
  placeholder: () => '?',
  isolation: { 'read-committed': SERIAL, 'repeatable-read': SERIAL, serializable: SERIAL },
  lockStrengths: ['update', 'no-key-update'],
  skipLocked: false,
  singleWriter: true,
  lateral: false,
  writableCte: false,
  nowMs: sql.raw(NOW_MS.sqlite),
  greatest: sql.raw('max'),

  insertRows(table, columns, rows, options = {}) {
    const names = sql.names(columns)
    const conflict = sql.raw(options.skipExisting ? ` on conflict ${options.skipExisting} do nothing` : '')
    const [only] = rows
    if (rows.length === 1 && only !== undefined) {
      return sql`
        insert into ${table} (${names})
        values (${sql.join(columns.map((_, i) => sql`${only[i] ?? null}`))})
        ${conflict}`
    }
    // One JSON parameter holds all rows. This keeps the text constant and avoids SQLite's parameter limit.
    const members = sql.join(columns.map((_, i) => sql.raw(`value ->> ${i}`)))
    return sql`
      insert into ${table} (${names})
      select ${members}
      from json_each(${toJsonArray(rows.map((row) => toJsonArray(row.map(member))))})
      where true
      ${conflict}`
  },

  rowsAs(alias, columns, rows) {
    const members = columns.map((c, i) => sql`${sql.raw(`value ->> ${i}`)} as ${sql.ident(c.name)}`)
    const json = toJsonArray(rows.map((row) => toJsonArray(row.map(member))))
    return sql`(select ${sql.join(members)} from json_each(${json})) as ${sql.ident(alias)}`
  },

  insertSelect(table, columns, select, options = {}) {
    const names = sql.names(columns)
    const conflict = sql.raw(options.skipExisting ? ` on conflict ${options.skipExisting} do nothing` : '')
    const returning = options.returning ? sql` returning ${sql.names(options.returning)}` : sql.raw('')
    return sql`insert into ${table} (${names}) ${select}${conflict}${returning}`
  },

  deleteRows(table, where, key, rows) {
    const given = sqliteDialect.rowsAs('given', key, rows)
    const same = sql.join(
      key.map((c) => sql`${sql.ident(c.name)} = given.${sql.ident(c.name)}`),
      ' and ',
    )
    // The scalar subquery forces one index lookup per key instead of a table scan.
    return sql`
      delete from ${table}
      where rowid in (select (select rowid from ${table} where ${where} and ${same}) from ${given})`
  },

  isOneOf: (column, _type, values) =>
    sql`${column} in (select value from json_each(${toJsonArray(values.map(member))}))`,
  forUpdate: () => sql.raw(''),
  forKeyShare: sql.raw(''),
  forShare: sql.raw(''),
  lockIds: undefined,
  serverRun: sql.raw('0'),
  xid: sql.raw('null'),
  databaseId: sql.raw("''"),
  forceDurableCommit: sql.raw('null'),
  weakDurabilityQuery: sql.raw('select 1 as weak from pragma_synchronous where synchronous < 2'),
  notify: undefined,
}

function toJsonArray(members: readonly string[]): string {
  return `[${members.join(',')}]`
}

/** Encodes one value as JSON. Writes all digits of a bigint, which JSON.stringify does not support. */
function member(value: SqlValue | undefined): string {
  return typeof value === 'bigint' ? value.toString() : JSON.stringify(value ?? null)
}
