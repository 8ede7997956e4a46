/** The statements of the relay, one per function. */
import type { Message } from '../broker/broker.ts'
import type { Dialect, InsertColumn } from '../store/dialect.ts'
import { replanned } from '../store/replanned.ts'
import { type Sql, type SqlValue, sql } from '../store/sql.ts'
import type { Store } from '../store/store.ts'

/**
 * Names one row. The number alone does not: if the store goes back in time, it assigns the number to another message. An
 * id that the application derives from its own counters recurs too, so the time is part of the name.
 */
export interface RowName {
  readonly partition_no: number
  /** As the driver returned it, because a number could lose digits. Only the database compares it. */
  readonly sequence: SqlValue
  readonly message_id: string
  readonly published_at_ms: SqlValue
  /**
   * The run of the server that returned the row. After a failover the relay publishes its batches again instead of deleting
   * them, because a store queue in the same database may have lost its copies while the outbox still has the rows.
   */
  readonly server_run: number
}

export function nameColumns({ dialect }: Store): Sql {
  return sql`sequence, message_id, published_at_ms, ${dialect.serverRun} as server_run`
}

export function nameOfRow(row: RowName): string {
  return `${row.server_run}/${row.sequence}/${row.published_at_ms}/${row.message_id}`
}

/** A row of `outbox` or `outbox_parked`. */
export interface ReadyRow extends RowName {
  /** Only for `outbox`: 1 if the key has parked messages, behind which this one must wait. */
  readonly is_behind?: SqlValue
  /** Only for `outbox_parked`. */
  readonly lane?: string
  readonly attempts?: number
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
  /** Messages that the broker has stored and that are being deleted. All have the same `server_run`. */
  readonly except: readonly RowName[]
}

/** The lane of a key has this prefix. See parking.ts. */
export const KEY_LANE = 'key/'

/**
 * Payloads above this size in bytes are read separately, a few at a time, so that a batch of them does not fill the
 * memory. The database knows the length without reading the payload.
 */
const LARGE_FROM = 16_384

export const READ_COLUMNS = sql.raw(
  `partition_no, topic, message_key, headers,
  case when octet_length(payload) <= ${LARGE_FROM} then payload end as payload,
  case when octet_length(payload) > ${LARGE_FROM} then octet_length(payload) end as large_bytes`,
)

/** The columns that a message keeps when it moves to another table. */
export const MOVED_COLUMNS = sql.raw(
  'name, partition_no, published_at_ms, message_id, topic, message_key, payload, headers',
)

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
  const except = exceptions(store, request.except)
  const lane = sql`select 1 from ${store.table('outbox_lane')} as l where l.lane = ${KEY_LANE} || message_key and l.name = ${name}`
  // The database evaluates EXISTS once, so the usual read without lanes needs no search per row.
  const columns = sql`${nameColumns(store)}, ${READ_COLUMNS}, case when exists (select 1 from ${store.table('outbox_lane')}) then (${lane}) end as is_behind`
  if (!dialect.lateral) {
    const among = dialect.isOneOf(sql.ident('partition_no'), 'integer', partitions)
    return sql`select ${columns} ${from} where name = ${name} and ${among}${except} order by sequence limit ${limit}`
  }
  // One index search per partition, and none after the limit is reached. The outer statement has no ORDER BY, so the
  // rows are returned partition by partition.
  return replanned(
    sql`select ready.* from ${served(store, partitions)} cross join lateral (select ${columns} ${from} where name = ${name} and partition_no = served.id${except} order by name, partition_no, sequence limit ${limit}) as ready limit ${limit}`,
  )
}

/** Returns no clause in the usual case, in which nothing is excluded. */
function exceptions({ dialect }: Store, rows: readonly RowName[]): Sql {
  if (rows.length === 0) return sql``
  const matches = ROW_NAME.slice(1).map(({ name, type }) =>
    dialect.isOneOf(sql.ident(name), type, [...new Set(rows.map((row) => row[name]))]),
  )
  return sql` and not (${sql.join(matches, ' and ')} and ${isSameRun(dialect, rows)})`
}

function served(store: Store, partitions: readonly number[]): Sql {
  const rows = partitions.map((id) => [id])
  return store.dialect.rowsAs('served', [{ name: 'id', type: 'integer' }], rows)
}

/** Milliseconds until the first delayed message and the first lane of a partition are due; null if there is none. */
export interface DueTimes {
  readonly partition_no: number
  readonly delayed_ms: SqlValue
  readonly parked_ms: SqlValue
  /** The same for the last lane. */
  readonly parked_max_ms: SqlValue
}

/** Returns one row of `DueTimes` per partition, with three index searches each. */
export function readDueTimes(store: Store, name: string, partitions: readonly number[]): Sql {
  const first = (table: string, order = sql`asc`): Sql =>
    sql`(select due_at_ms from ${store.table(table)} where partition_no = served.id and name = ${name} order by due_at_ms ${order} limit 1) - ${store.dialect.nowMs}`
  return replanned(
    sql`select served.id as partition_no, ${first('outbox_later')} as delayed_ms, ${first('outbox_lane')} as parked_ms,
      ${first('outbox_lane', sql`desc`)} as parked_max_ms from ${served(store, partitions)}`,
  )
}

/** The result of the poll of an idle relay: one row with the earliest times of all its partitions. */
export interface Glance extends Omit<DueTimes, 'partition_no'> {
  /** 1 if there is a message to read. */
  readonly ready: SqlValue
}

export function glance(store: Store, name: string, partitions: readonly number[]): Sql {
  const any = readReady(store, { name, partitions, limit: 1, except: [] })
  return replanned(
    sql`select case when exists (${any}) then 1 else 0 end as ready, min(delayed_ms) as delayed_ms, min(parked_ms) as parked_ms,
      max(parked_max_ms) as parked_max_ms from (${readDueTimes(store, name, partitions)}) as due`,
  )
}

/** Reads the payloads that were omitted because they are large. All rows are from one table. */
export function readPayloads(store: Store, name: string, rows: readonly ReadyRow[]): Sql {
  const table = store.table(rows[0]?.lane === undefined ? 'outbox' : 'outbox_parked')
  return replanned(
    sql`select ${nameColumns(store)}, payload from ${table} where ${isAmong(store, name, rows)}`,
  )
}

export function messageOfOutboxRow(row: ReadyRow): Message {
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

const ROW_NAME = [
  { name: 'partition_no', type: 'integer' },
  { name: 'sequence', type: 'bigint' },
  { name: 'published_at_ms', type: 'bigint' },
  { name: 'message_id', type: 'text' },
] as const satisfies readonly InsertColumn[]

/** Selects rows by their numbers. The caller compares `nameOfRow` to recognize numbers that have recurred. */
export function isAmong({ dialect }: Store, name: string, rows: readonly RowName[]): Sql {
  const partitions = [...new Set(rows.map((row) => row.partition_no))]
  const sequences = rows.map((row) => row.sequence)
  return sql`name = ${name} and ${dialect.isOneOf(sql`partition_no`, 'integer', partitions)} and ${dialect.isOneOf(sql`sequence`, 'bigint', sequences)}`
}

function isSameRun(dialect: Dialect, rows: readonly RowName[]): Sql {
  return sql`${dialect.serverRun} = ${rows[0]?.server_run ?? 0}`
}

/** All rows must have the same `server_run`. */
export function deleteMessages(store: Store, name: string, rows: readonly RowName[]): Sql {
  const names = rows.map((row) => [row.partition_no, row.sequence, row.published_at_ms, row.message_id])
  return replanned(
    store.dialect.deleteRows(
      store.table('outbox'),
      sql`name = ${name} and ${isSameRun(store.dialect, rows)}`,
      ROW_NAME,
      names,
    ),
  )
}

/** Returns the rows with these numbers. With `lock`, it locks them and skips rows that another transaction has locked. */
export function findOutboxRows(
  store: Store,
  name: string,
  rows: readonly RowName[],
  { lock = false } = {},
): Sql {
  const { dialect } = store
  const locking = lock ? dialect.forUpdate({ skipLocked: dialect.skipLocked }) : sql``
  return replanned(
    sql`select ${nameColumns(store)} from ${store.table('outbox')} where ${isAmong(store, name, rows)}${locking}`,
  )
}
