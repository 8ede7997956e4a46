/** The statements of the relay, one per function. */
import type { Message } from '../broker/broker.ts'
import type { InsertColumn } from '../store/dialect.ts'
import { type Sql, type SqlValue, sql } from '../store/sql.ts'
import type { Store } from '../store/store.ts'

/** A row of `outbox`. */
export interface ReadyRow {
  /** As the driver returned it, because a number could lose digits. Only the database compares it. */
  readonly sequence: SqlValue
  readonly partition_no: number
  readonly attempts: number
  /** Milliseconds until the next attempt on the store's clock; null before the first failure. */
  readonly wait_ms: SqlValue
  readonly published_at_ms: SqlValue
  readonly message_id: string
  readonly topic: string
  readonly message_key: string | null
  /** Null if it is large, until it is read separately. */
  readonly payload: string | null
  /** Null if the payload is not large. */
  readonly large_bytes: SqlValue
  readonly headers: string | null
}

export interface ReadRequest {
  readonly name: string
  /** In the order in which they are served. */
  readonly partitions: readonly number[]
  readonly limit: number
  /** Messages that the broker has stored and that are being deleted. */
  readonly exceptSequences: readonly SqlValue[]
  /** Keys whose first message waits for a retry. */
  readonly exceptKeys: readonly string[]
}

/**
 * Reads the first messages of each partition, up to `limit` in total, ordered by number within a partition.
 *
 * Each read starts at the first row. A message gets its number before its transaction commits, so a lower number can
 * appear after a higher one. To exclude that, the relay would have to wait for every open transaction of the database.
 * Needs no locks, because the partitions are leased.
 */
export function readReady(store: Store, request: ReadRequest): Sql {
  const { dialect } = store
  const { name, partitions, limit } = request
  const from = sql`from ${store.table('outbox')}`
  const except = exceptions(store, request)
  const columns = sql`sequence, partition_no, attempts, case when retry_at_ms is null then null else retry_at_ms - ${dialect.nowMs} end as wait_ms, published_at_ms, message_id, topic, message_key, case when octet_length(payload) <= ${LARGE_FROM} then payload end as payload, case when octet_length(payload) > ${LARGE_FROM} then octet_length(payload) end as large_bytes, headers`
  if (!dialect.lateral) {
    const among = dialect.isOneOf(sql.ident('partition_no'), 'integer', partitions)
    return sql`select ${columns} ${from} where name = ${name} and ${among}${except} order by sequence limit ${limit}`
  }
  // One index search per partition, and none after the limit is reached. The outer statement has no ORDER BY, so the
  // rows are returned partition by partition.
  const served = dialect.rowsAs(
    'served',
    [{ name: 'id', type: 'integer' }],
    partitions.map((id) => [id]),
  )
  return sql`select ready.* from ${served} cross join lateral (select ${columns} ${from} where name = ${name} and partition_no = served.id${except} order by name, partition_no, sequence limit ${limit}) as ready limit ${limit}`
}

/** The result of the poll of an idle relay: one row. */
export interface Glance {
  /** 1 if these partitions have any message, including messages that wait for a retry. */
  readonly ready: SqlValue
  /** Milliseconds until the first delayed message is due, on the store's clock. Null if there is none. */
  readonly later_ms: SqlValue
}

export function glance(store: Store, name: string, partitions: readonly number[]): Sql {
  const any = readReady(store, { name, partitions, limit: 1, exceptSequences: [], exceptKeys: [] })
  const among = store.dialect.isOneOf(sql.ident('partition_no'), 'integer', partitions)
  const first = sql`select due_at_ms - ${store.dialect.nowMs} from ${store.table('outbox_later')} where name = ${name} and ${among} order by due_at_ms limit 1`
  return sql`select case when exists (${any}) then 1 else 0 end as ready, (${first}) as later_ms`
}

/**
 * Payloads above this size in bytes are read separately, a few at a time, so that a batch of them does not fill the
 * memory. The database knows the length without reading the payload.
 */
const LARGE_FROM = sql.raw('16384')

/** Reads the payloads that `readReady` has omitted. */
export function readPayloads(store: Store, name: string, places: readonly RowPlace[]): Sql {
  return sql`select sequence, payload from ${store.table('outbox')} where ${isOneOfPlaces(store, name, places)}`
}

/** Returns no clause in the usual case, in which nothing is excluded. */
function exceptions(store: Store, { exceptSequences, exceptKeys }: ReadRequest): Sql {
  const { dialect } = store
  const clauses: Sql[] = []
  if (exceptSequences.length > 0)
    clauses.push(sql` and not (${dialect.isOneOf(sql.ident('sequence'), 'bigint', exceptSequences)})`)
  if (exceptKeys.length > 0)
    clauses.push(
      sql` and (message_key is null or not (${dialect.isOneOf(sql.ident('message_key'), 'text', exceptKeys)}))`,
    )
  return sql.join(clauses, '')
}

export function toMessage(row: ReadyRow): Message {
  return {
    id: row.message_id,
    topic: row.topic,
    key: row.message_key,
    payload: row.payload as string,
    headers: row.headers === null ? NO_HEADERS : (JSON.parse(row.headers) as Record<string, string>),
    publishedAtMs: Number(row.published_at_ms),
  }
}

const NO_HEADERS: Readonly<Record<string, string>> = Object.freeze({})

/** Names one row by its primary key. */
export interface RowPlace {
  readonly partition_no: number
  readonly sequence: SqlValue
}

const PLACE: readonly InsertColumn[] = [
  { name: 'partition_no', type: 'integer' },
  { name: 'sequence', type: 'bigint' },
]

function isOneOfPlaces(store: Store, name: string, places: readonly RowPlace[]): Sql {
  const given = store.dialect.rowsAs(
    'given',
    PLACE,
    places.map((p) => [p.partition_no, p.sequence]),
  )
  return sql`name = ${name} and (partition_no, sequence) in (select given.partition_no, given.sequence from ${given})`
}

export function deleteMessages(store: Store, name: string, places: readonly RowPlace[]): Sql {
  return store.dialect.deleteRows(
    store.table('outbox'),
    sql`name = ${name}`,
    PLACE,
    places.map((p) => [p.partition_no, p.sequence]),
  )
}

/** Locks and returns the rows that exist and that no other transaction has locked. */
export function lockFree(store: Store, name: string, places: readonly RowPlace[]): Sql {
  const { dialect } = store
  return sql`select partition_no, sequence from ${store.table('outbox')} where ${isOneOfPlaces(store, name, places)}${dialect.forUpdate({ skipLocked: dialect.skipLocked })}`
}

/** Returns the rows that exist, locked or not. */
export function findStanding(store: Store, name: string, places: readonly RowPlace[]): Sql {
  return sql`select partition_no, sequence from ${store.table('outbox')} where ${isOneOfPlaces(store, name, places)}`
}

/**
 * Locks the rows that exist, and returns their attempts. If another relay has taken over the partition and handled a row,
 * the row is deleted or has more attempts.
 */
export function lockMessages(store: Store, name: string, places: readonly RowPlace[]): Sql {
  return sql`select sequence, attempts from ${store.table('outbox')} where ${isOneOfPlaces(store, name, places)} order by sequence${store.dialect.forUpdate()}`
}

/** Counts an attempt and sets the time of the next one, on the store's clock. */
export function postponeMessages(
  store: Store,
  name: string,
  places: readonly (RowPlace & { readonly delayMs: number })[],
): Sql {
  const { dialect } = store
  const delays = dialect.rowsAs(
    'delays',
    [
      { name: 'sequence', type: 'bigint' },
      { name: 'delay_ms', type: 'bigint' },
    ],
    places.map((p) => [p.sequence, p.delayMs]),
  )
  const outbox = store.table('outbox')
  return sql`update ${outbox} set attempts = attempts + 1, retry_at_ms = ${dialect.nowMs} + (select delays.delay_ms from ${delays} where delays.sequence = ${outbox}.sequence) where ${isOneOfPlaces(store, name, places)}`
}

const LATER: readonly InsertColumn[] = [
  { name: 'name', type: 'text' },
  { name: 'partition_no', type: 'integer' },
  { name: 'attempts', type: 'integer' },
  { name: 'published_at_ms', type: 'bigint' },
  { name: 'message_id', type: 'text' },
  { name: 'topic', type: 'text' },
  { name: 'message_key', type: 'text' },
  { name: 'payload', type: 'text' },
  { name: 'headers', type: 'text' },
]

/** Moves messages to `outbox_later`, so that later messages of their keys can overtake them. */
export function insertPostponed(
  store: Store,
  name: string,
  rows: readonly { readonly row: ReadyRow; readonly delayMs: number }[],
): Sql {
  const columns = sql.join(LATER.map((c) => sql.ident(c.name)))
  const values = store.dialect.rowsAs(
    'm',
    [...LATER, { name: 'delay_ms', type: 'bigint' }],
    rows.map(({ row, delayMs }) => [
      name,
      row.partition_no,
      row.attempts + 1,
      row.published_at_ms,
      row.message_id,
      row.topic,
      row.message_key,
      row.payload,
      row.headers,
      delayMs,
    ]),
  )
  return sql`insert into ${store.table('outbox_later')} (${columns}, due_at_ms) select ${columns}, ${store.dialect.nowMs} + delay_ms from ${values}`
}

/** Returns the next delayed messages of these partitions, and the time until each is due. */
export function readLater(store: Store, name: string, partitions: readonly number[], limit: number): Sql {
  const among = store.dialect.isOneOf(sql.ident('partition_no'), 'integer', partitions)
  return sql`select id, due_at_ms - ${store.dialect.nowMs} as wait_ms from ${store.table('outbox_later')} where name = ${name} and ${among} order by due_at_ms, id limit ${limit}`
}

/** Locks the rows that exist. Skips rows that another relay is moving. */
export function lockLater(store: Store, ids: readonly SqlValue[]): Sql {
  const { dialect } = store
  const given = dialect.isOneOf(sql.ident('id'), 'bigint', ids)
  return sql`select id from ${store.table('outbox_later')} where ${given}${dialect.forUpdate({ skipLocked: dialect.skipLocked })}`
}

/** Makes delayed messages ready, in the order of their due times. The database assigns new numbers. */
export function moveLater(store: Store, ids: readonly SqlValue[]): readonly [insert: Sql, remove: Sql] {
  const given = store.dialect.isOneOf(sql.ident('id'), 'bigint', ids)
  const columns = sql.join(LATER.map((c) => sql.ident(c.name)))
  const later = store.table('outbox_later')
  return [
    sql`insert into ${store.table('outbox')} (${columns}) select ${columns} from ${later} where ${given} order by due_at_ms, id`,
    sql`delete from ${later} where ${given}`,
  ]
}
