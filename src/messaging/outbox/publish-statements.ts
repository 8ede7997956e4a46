/** The SQL that adds messages to the outbox, and counts them. The relay's SQL is in relay-statements.ts. */

import type { Statement } from '../../store/engine/engine.ts'
import type { InsertColumn } from '../../store/sql/dialect.ts'
import { compileSql, type Sql, sql } from '../../store/sql/sql.ts'
import type { Store } from '../../store/store.ts'
import type { OutboxRow } from './message.ts'

const MESSAGE_COLUMNS: readonly InsertColumn[] = [
  { name: 'name', type: 'text' },
  { name: 'partition_no', type: 'integer' },
  { name: 'message_id', type: 'text' },
  { name: 'topic', type: 'text' },
  { name: 'message_key', type: 'text' },
  { name: 'payload', type: 'text' },
  { name: 'headers', type: 'text' },
]

const READY_COLUMNS: readonly InsertColumn[] = [
  ...MESSAGE_COLUMNS,
  { name: 'has_random_id', type: 'integer' },
]

const PROVISIONAL_COLUMNS: readonly InsertColumn[] = [
  ...READY_COLUMNS,
  { name: 'is_provisional', type: 'integer' },
]

/**
 * Appends messages in the order of `rows`. The database assigns their sequence numbers. For `isProvisional`, see
 * `insertOne`.
 */
export function insertMessages(
  store: Store,
  name: string,
  rows: readonly OutboxRow[],
  { isProvisional = false } = {},
): Sql {
  return store.dialect.insertRows(
    store.table('outbox'),
    isProvisional ? PROVISIONAL_COLUMNS : READY_COLUMNS,
    rows.map((row) => (isProvisional ? [...readyValues(name, row), 1] : readyValues(name, row))),
  )
}

const insertOneTexts = new WeakMap<Store, string>()

/**
 * Appends one message in the application's own transaction. PostgreSQL may renumber it at the commit, because it is
 * provisional (migrations/2.postgres.ts). The SQL is kept simple and quick to parse, because some libraries
 * cannot prepare statements.
 */
export function insertOne(store: Store, name: string, row: OutboxRow): Statement {
  const values = readyValues(name, row)
  let text = insertOneTexts.get(store)
  if (text === undefined) {
    const parameters = sql.join(values.map((value) => sql`${value}`))
    const insert = sql`
      insert into ${store.table('outbox')} (${sql.names(READY_COLUMNS)}, is_provisional)
      values (${parameters}, 1)`
    text = compileSql(insert, store.dialect).text
    insertOneTexts.set(store, text)
  }
  return { text, values, prepare: true }
}

/** Stores delayed messages. The due time is on the store's clock. */
export function insertLater(store: Store, name: string, rows: readonly OutboxRow[]): Sql {
  const { dialect } = store
  const columns = sql.names(MESSAGE_COLUMNS)
  const values = dialect.rowsAs(
    'm',
    [...MESSAGE_COLUMNS, { name: 'delay_ms', type: 'bigint' }, { name: 'instant_ms', type: 'bigint' }],
    rows.map((row) => [...toValues(name)(row), row.delayMs, row.dueAtMs]),
  )
  return sql`
    insert into ${store.table('outbox_later')} (${columns}, due_at_ms)
    select
      ${columns},
      ${dialect.greatest}(${dialect.nowMs}, coalesce(instant_ms, ${dialect.nowMs} + delay_ms))
    from ${values}`
}

function readyValues(name: string, row: OutboxRow): (string | number | null)[] {
  return [...toValues(name)(row), Number(row.hasRandomId)]
}

function toValues(name: string): (row: OutboxRow) => (string | number | null)[] {
  return (row) => [name, row.partition, row.id, row.topic, row.key, row.payload, row.headers]
}

/**
 * Reads the size of the backlog, which includes parked messages but not delayed ones, and the age of its oldest
 * message. It counts all rows, so it is too slow for polling.
 */
export async function readBacklog(
  store: Store,
  name: string,
): Promise<{ backlog: number; oldestAgeMs: number }> {
  const rowsOf = (table: string) =>
    sql`select published_at_ms from ${store.table(table)} where name = ${name}`
  const [row] = await store.read<{ backlog: unknown; oldest_age_ms: unknown }>(sql`
    select count(*) as backlog, coalesce(${store.dialect.nowMs} - min(published_at_ms), 0) as oldest_age_ms
    from (${rowsOf('outbox_parked')} union all ${rowsOf('outbox')}) as waiting`)
  return { backlog: Number(row?.backlog), oldestAgeMs: Math.max(0, Number(row?.oldest_age_ms)) }
}
