import type { Dialect, InsertColumn } from '../sql/dialect.ts'
import { quoteName } from '../sql/quote-name.ts'
import { DATABASE_ID, SERVER_RUN } from '../sql/server-changes.ts'
import { Sql, type SqlValue, sql } from '../sql/sql.ts'
import { NOW_MS } from '../sql/store-time.ts'

/** Needs PostgreSQL 13 or later. */
export const postgresDialect: Dialect = {
  name: 'postgres',
  quoteName,
  placeholder: (position) => `$${position}`,
  isolation: {
    'read-committed':
      'each statement sees what was committed when it began; lost updates and write skew happen',
    'repeatable-read': 'snapshot isolation: a lost update is rejected, write skew happens',
    serializable: 'serializable snapshot isolation: every anomaly is rejected',
  },
  lockStrengths: ['update', 'no-key-update', 'share', 'key-share'],
  skipLocked: true,
  singleWriter: false,
  lateral: true,
  writableCte: true,
  // `date_part` is faster than `extract`, which computes with the type `numeric`.
  nowMs: sql.raw(NOW_MS.postgres),
  greatest: sql.raw('greatest'),

  insertRows(table, columns, rows, options = {}) {
    const names = sql.names(columns)
    const conflict = sql.raw(options.skipExisting ? ` on conflict ${options.skipExisting} do nothing` : '')
    const [only] = rows
    if (rows.length === 1 && only !== undefined) {
      // The casts fix the parameter types, so that one prepared statement works for all values.
      const values = sql.join(columns.map((c, i) => sql`${only[i] ?? null}${sql.raw(`::${c.type}`)}`))
      return sql`insert into ${table} (${names}) values (${values})${conflict}`
    }
    // With one array parameter per column, one prepared statement works for any number of rows.
    return sql`
      insert into ${table} (${names})
      select ${names}
      from ${postgresDialect.rowsAs('given', columns, rows)}
      ${conflict}`
  },

  rowsAs(alias, columns, rows) {
    const arrays = columns.map(({ type }, i) => {
      // `unnest` fills up shorter arrays with nulls, so a column that has only nulls need not be sent.
      const isNeeded = i === 0 || rows.some((row) => (row[i] ?? null) !== null)
      return arrayOf(type, isNeeded ? rows.map((row) => row[i] ?? null) : [])
    })
    const names = sql.names(columns)
    return sql`unnest(${sql.join(arrays)}) as ${sql.ident(alias)} (${names})`
  },

  insertSelect(table, columns, select, options = {}) {
    const names = sql.names(columns)
    const conflict = sql.raw(options.skipExisting ? ` on conflict ${options.skipExisting} do nothing` : '')
    const returning = options.returning ? sql` returning ${sql.names(options.returning)}` : sql.raw('')
    return sql`insert into ${table} (${names}) ${select}${conflict}${returning}`
  },

  deleteRows(table, where, key, rows) {
    // Force one index lookup per key, because a full scan of a queue table reads mostly dead rows.
    // `array(...)` hides the row count from the planner, and LIMIT prevents a join.
    const given = postgresDialect.rowsAs('given', key, rows)
    const same = sql.join(
      key.map((c) => sql`${sql.ident(c.name)} = given.${sql.ident(c.name)}`),
      ' and ',
    )
    const places = sql`
      select found.place
      from ${given}
      cross join lateral (select ctid as place from ${table} where ${where} and ${same} limit 1) as found`
    return sql`delete from ${table} where ctid = any(array(${places}))`
  },

  isOneOf: (column, type, values) => sql`${column} = any(${arrayOf(type, values)})`,
  forUpdate: (options = {}) => sql.raw(options.skipLocked ? ' for update skip locked' : ' for update'),
  forKeyShare: new Sql([{ kind: 'text', text: ' for key share' }]),
  forShare: new Sql([{ kind: 'text', text: ' for share' }]),
  // Sort in a subquery, because PostgreSQL may evaluate the select list before it sorts the rows.
  lockIds: (ids) =>
    sql`select pg_advisory_xact_lock(id)
      from (select id from unnest(${ids}::bigint[]) as ids (id) order by id) as sorted`,
  forceDurableCommit: sql.raw(
    `(select case
      when current_setting('synchronous_commit') in ('off', 'local', 'remote_write')
      then set_config('synchronous_commit', 'on', true)
    end)`,
  ),
  serverRun: sql.raw(SERVER_RUN),
  xid: sql.raw('txid_current() % 4294967296'),
  databaseId: sql.raw(DATABASE_ID),
  weakDurabilityQuery: undefined,
  notify: {
    send: (channel, payload) => sql`select pg_notify(${channel}, ${payload})`,
    listen: (channel) => `listen ${postgresDialect.quoteName(channel)}`,
  },
}

/** Builds an array parameter. Formats it here, which is faster than the driver's escaping. */
function arrayOf(type: InsertColumn['type'], values: readonly SqlValue[]): Sql {
  function format(value: SqlValue = null): string {
    return value !== null && type === 'text' ? quoted(String(value)) : String(value)
  }
  const [first = null] = values
  const members = values.every((value) => value === first)
    ? `,${format(first)}`.repeat(values.length).slice(1)
    : values.map(format).join(',')
  return sql`${`{${members}}`}${sql.raw(`::${type}[]`)}`
}

function quoted(text: string): string {
  return `"${text.replaceAll('\\', '\\\\').replaceAll('"', '\\"')}"`
}
