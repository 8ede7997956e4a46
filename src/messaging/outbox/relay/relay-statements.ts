/**
 * The SQL with which the relay reads and deletes messages.
 *
 * - `readReady` is the main read. It selects the next messages of the leased partitions from `outbox`.
 * - `readPayloads` fetches the large payloads that other reads omit.
 * - `readDueKeyQueues` and `readKeyQueueMessages` select parked messages for a retry.
 * - `readDueTimes` and `probeOutbox` check whether there is any work.
 * - `deleteMessages` deletes published messages.
 */

import { fromFloor } from '../../../primitives/worker/due-floor.ts'
import type { Dialect, InsertColumn } from '../../../store/sql/dialect.ts'
import { replanned } from '../../../store/sql/planner.ts'
import { type Sql, type SqlValue, sql } from '../../../store/sql/sql.ts'
import type { Store } from '../../../store/store.ts'
import type { Message } from '../../broker/broker.ts'
import { isAboveFloor } from '../floor.ts'

/** One partition of one outbox. */
export interface PartitionName {
  readonly name: string
  readonly partition: number
  /** Fires if the relay loses the partition. */
  readonly signal?: AbortSignal
}

/**
 * The columns that identify a row. The time of publishing is included, because sequence numbers and message
 * ids can both repeat after a database restore.
 */
export interface OutboxRowIdentity {
  readonly partition_no: number
  /** The sequence number, exactly as the driver returned it. Converting it to a number could lose digits. */
  readonly sequence: SqlValue
  readonly message_id: string
  readonly published_at_ms: SqlValue
  /**
   * Changes when the database server restarts or fails over. A store queue in the same database can lose
   * messages in such an event, so the relay publishes its unfinished rows again.
   */
  readonly server_run: number
}

export function identityColumns({ dialect }: Store): Sql {
  return sql`sequence, message_id, published_at_ms, ${dialect.serverRun} as server_run`
}

export function identityOfRow(row: OutboxRowIdentity): string {
  return `${row.server_run}/${row.sequence}/${row.published_at_ms}/${row.message_id}`
}

/** A row of `outbox` or `outbox_parked`. */
export interface ReadyRow extends OutboxRowIdentity {
  /** 1 if an earlier message with the same key is parked. Only rows of `outbox` have this field. */
  readonly is_behind?: SqlValue
  /** The name of the queue in which a parked message waits. Only rows of `outbox_parked` have this field. */
  readonly key_queue?: string
  readonly attempts?: number
  readonly topic: string
  readonly message_key: string | null
  /** Null for a large payload that has not been fetched yet. */
  readonly payload: string | null
  /** The size of a large payload. Null for a small payload. */
  readonly large_bytes: SqlValue
  readonly headers: string | null
}

interface ReadRequest {
  readonly name: string
  /** The partitions to read, in order of priority. */
  readonly partitions: readonly number[]
  readonly limit: number
  /** The rows to skip, because they are published and about to be deleted. All have the same `server_run`. */
  readonly except: readonly OutboxRowIdentity[]
}

/** The prefix of the `key_queue` column. For example, messages with the key `a` are parked under `key/a`. */
export const KEY_QUEUE_PREFIX = 'key/'

/**
 * Payloads above this size in bytes are read separately, a few at a time, so that a batch of them does not
 * fill the memory. The database knows the length without reading the payload.
 */
const SMALL_PAYLOAD_MAX_BYTES = 16_384

const READ_COLUMNS = sql.raw(
  `partition_no, topic, message_key, headers,
  case when octet_length(payload) <= ${SMALL_PAYLOAD_MAX_BYTES} then payload end as payload,
  case when octet_length(payload) > ${SMALL_PAYLOAD_MAX_BYTES} then octet_length(payload) end as large_bytes`,
)

/** The columns that a message keeps when it moves to another table. */
export const MOVED_COLUMNS = sql.raw(
  'name, partition_no, published_at_ms, message_id, topic, message_key, payload, headers',
)

/**
 * Reads the first messages of each partition, up to `limit` in total, in sequence order within a partition.
 *
 * Each read starts at the floor instead of at a cursor. A message gets its sequence number before its
 * transaction commits, so a lower number can appear after a higher one. A cursor would skip that message,
 * unless the relay waited for every open transaction in the database.
 *
 * The read takes no locks, because the partitions are leased.
 */
export function readReady(store: Store, request: ReadRequest): Sql {
  const { dialect } = store
  const { name, partitions, limit } = request
  const from = sql`from ${store.table('outbox')}`
  const except = exclusions(store, request.except)
  const keyQueue = sql`
    select 1
    from ${store.table('outbox_key_queue')} as l
    where l.key_queue = ${KEY_QUEUE_PREFIX} || message_key
      and l.name = ${name}`
  // The EXISTS check runs only once. It saves one lookup per row if no messages are parked.
  const columns = sql`
    ${identityColumns(store)}, ${READ_COLUMNS},
    case when exists (select 1 from ${store.table('outbox_key_queue')}) then (${keyQueue}) end as is_behind`
  if (!dialect.lateral) {
    const among = dialect.isOneOf(sql.ident('partition_no'), 'integer', partitions)
    return sql`
      select ${columns} ${from}
      where name = ${name}
        and ${among}
        ${except}
      order by sequence
      limit ${limit}`
  }
  // LATERAL makes one index lookup per partition and stops at the limit. The outer query has no ORDER BY, so
  // the rows are returned partition by partition.
  return replanned(sql`
    select ready.*
    from ${served(store, partitions)}
    cross join lateral (
      select ${columns} ${from}
      where name = ${name}
        and partition_no = served.id
        and ${isAboveFloor(store, name, sql`served.id`)}
        ${except}
      order by name, partition_no, sequence
      limit ${limit}
    ) as ready
    limit ${limit}`)
}

/** Returns a condition that excludes the rows, or empty SQL if there are none. */
function exclusions({ dialect }: Store, rows: readonly OutboxRowIdentity[]): Sql {
  if (rows.length === 0) return sql``
  const matches = IDENTITY_COLUMNS.slice(1).map(({ name, type }) =>
    dialect.isOneOf(sql.ident(name), type, [...new Set(rows.map((row) => row[name]))]),
  )
  return sql` and not (${sql.join(matches, ' and ')} and ${isSameRun(dialect, rows)})`
}

function served(store: Store, partitions: readonly number[]): Sql {
  const rows = partitions.map((id) => [id])
  return store.dialect.rowsAs('served', [{ name: 'id', type: 'integer' }], rows)
}

/** Reads the key queues (queues of parked messages) that are due for a retry, the most overdue first. */
export function readDueKeyQueues(store: Store, { name, partition }: PartitionName, limit: number): Sql {
  return replanned(sql`
    select key_queue, due_at_ms
    from ${store.table('outbox_key_queue')}
    where partition_no = ${partition}
      and name = ${name}
      and due_at_ms <= (select ${store.dialect.nowMs})
    order by due_at_ms
    limit ${limit}`)
}

/** Reads the first `limit` parked messages of each key queue (usually one key), in order. */
export function readKeyQueueMessages(
  store: Store,
  { name, keyQueues, limit }: { name: string; keyQueues: readonly string[]; limit: number },
): Sql {
  const parked = store.table('outbox_parked')
  const due = store.dialect.rowsAs(
    'due',
    [{ name: 'id', type: 'text' }],
    keyQueues.map((keyQueue) => [keyQueue]),
  )
  const first = sql`
    from ${parked}
    where key_queue = due.id
      and name = ${name}
    order by sequence
    limit ${limit}`
  const columns = sql`${identityColumns(store)}, ${READ_COLUMNS}, attempts, key_queue`
  return replanned(
    store.dialect.lateral
      ? sql`
          select found.*
          from ${due}
          cross join lateral (select ${columns} ${first}) as found
          order by sequence`
      : sql`
          select ${columns}
          from ${due}
          cross join ${parked} as m
          where m.rowid in (select rowid ${first})
          order by sequence`,
  )
}

/** The milliseconds until the next delayed or parked message is due, or null if the partition has none. */
export interface DueTimes {
  readonly partition_no: number
  readonly delayed_ms: SqlValue
  readonly parked_ms: SqlValue
  /** The milliseconds until the partition's most distant retry is due. */
  readonly parked_max_ms: SqlValue
}

/** Returns one row of `DueTimes` per partition, with three index searches each. */
export function readDueTimes(
  store: Store,
  name: string,
  partitions: readonly number[],
  floorMs: number,
): Sql {
  const first = (table: string, order = sql`asc`, fromMs = 0): Sql =>
    sql`(
      select due_at_ms
      from ${store.table(table)}
      where partition_no = served.id
        and name = ${name}
        ${fromFloor(store, sql`due_at_ms`, fromMs)}
      order by due_at_ms ${order}
      limit 1
    ) - ${store.dialect.nowMs}`
  return replanned(sql`
    select
      served.id as partition_no,
      ${first('outbox_later', sql`asc`, floorMs)} as delayed_ms,
      ${first('outbox_key_queue')} as parked_ms,
      ${first('outbox_key_queue', sql`desc`)} as parked_max_ms
    from ${served(store, partitions)}`)
}

/** The result of `probeOutbox`, aggregated over all partitions of the relay. */
export interface OutboxProbe extends Omit<DueTimes, 'partition_no'> {
  /** 1 if there is a message to read. */
  readonly ready: SqlValue
}

/** Checks for ready, delayed and parked messages in one statement. An idle relay polls with it. */
export function probeOutbox(store: Store, name: string, partitions: readonly number[], floorMs: number): Sql {
  const any = readReady(store, { name, partitions, limit: 1, except: [] })
  return replanned(sql`
    select
      case when exists (${any}) then 1 else 0 end as ready,
      min(delayed_ms) as delayed_ms,
      min(parked_ms) as parked_ms,
      max(parked_max_ms) as parked_max_ms
    from (${readDueTimes(store, name, partitions, floorMs)}) as due`)
}

/** Reads the payloads that were omitted because they are large. All rows are from one table. */
export function readPayloads(store: Store, name: string, rows: readonly ReadyRow[]): Sql {
  const table = store.table(rows[0]?.key_queue === undefined ? 'outbox' : 'outbox_parked')
  return replanned(
    sql`select ${identityColumns(store)}, payload from ${table} where ${matchesSequences(store, name, rows)}`,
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

const IDENTITY_COLUMNS = [
  { name: 'partition_no', type: 'integer' },
  { name: 'sequence', type: 'bigint' },
  { name: 'published_at_ms', type: 'bigint' },
  { name: 'message_id', type: 'text' },
] as const satisfies readonly InsertColumn[]

/**
 * Matches rows by sequence number. Numbers can repeat after a restore, so the caller must also compare
 * `identityOfRow`.
 */
export function matchesSequences({ dialect }: Store, name: string, rows: readonly OutboxRowIdentity[]): Sql {
  const partitions = [...new Set(rows.map((row) => row.partition_no))]
  const sequences = rows.map((row) => row.sequence)
  return sql`
    name = ${name}
    and ${dialect.isOneOf(sql`partition_no`, 'integer', partitions)}
    and ${dialect.isOneOf(sql`sequence`, 'bigint', sequences)}`
}

function isSameRun(dialect: Dialect, rows: readonly OutboxRowIdentity[]): Sql {
  return sql`${dialect.serverRun} = ${rows[0]?.server_run ?? 0}`
}

/**
 * Deletes the rows, unless the server has restarted since they were read. All rows must have the same
 * `server_run`.
 */
export function deleteMessages(store: Store, name: string, rows: readonly OutboxRowIdentity[]): Sql {
  const names = rows.map((row) => [row.partition_no, row.sequence, row.published_at_ms, row.message_id])
  return replanned(
    store.dialect.deleteRows(
      store.table('outbox'),
      sql`name = ${name} and ${isSameRun(store.dialect, rows)}`,
      IDENTITY_COLUMNS,
      names,
    ),
  )
}

/**
 * Selects rows by sequence number. With `lock`, also locks them, and skips rows that another transaction has
 * locked.
 */
export function findOutboxRows(
  store: Store,
  name: string,
  rows: readonly OutboxRowIdentity[],
  { lock = false } = {},
): Sql {
  const { dialect } = store
  const locking = lock ? dialect.forUpdate({ skipLocked: dialect.skipLocked }) : sql``
  return replanned(sql`
    select ${identityColumns(store)}
    from ${store.table('outbox')}
    where ${matchesSequences(store, name, rows)}
    ${locking}`)
}
