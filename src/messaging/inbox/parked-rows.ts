/**
 * The statements on `inbox_parked`. Normally, only the holder of a partition writes its rows. See parking.ts.
 */

import { lacksHandler, parseError, restoreError } from '../../core/error-record.ts'
import { type Reader, readOnPrimary } from '../../store/on-primary.ts'
import { type Sql, type SqlValue, sql } from '../../store/sql/sql.ts'
import type { Store, Transaction } from '../../store/store.ts'
import type { Broker, Message } from '../broker/broker.ts'
import { partitionOf } from '../broker/partition.ts'
import { eventIdOf, PRODUCER_ID_HEADER } from '../broker/record.ts'
import { inboxSource } from '../consumer-id.ts'
import { eventTypeOf, HEAD_LENGTH } from '../event-type.ts'
import type { InFlightMessage } from './in-flight.ts'
import { fittingIds, MESSAGE_BYTES, type MessageRow, messageOfInboxRow } from './page.ts'
import { storableName } from './received-message.ts'

export interface ParkingPlace {
  /** The consumer group, in the form `inbox/<group>`. */
  readonly scope: string
  readonly topic: string
  readonly partition: number
}

export interface ParkedWrite {
  readonly keyQueue: string
  readonly sequence: bigint
  readonly work: InFlightMessage
  /** The pause before the next attempt. 0 for a message that only waits behind another one. */
  readonly waitMs: number
}

const COLUMNS = [
  { name: 'scope', type: 'text' },
  { name: 'topic', type: 'text' },
  { name: 'partition_no', type: 'integer' },
  { name: 'key_queue', type: 'text' },
  { name: 'sequence', type: 'bigint' },
  { name: 'attempt', type: 'integer' },
  { name: 'parked_at_ms', type: 'bigint' },
  { name: 'due_at_ms', type: 'bigint' },
  { name: 'published_at_ms', type: 'text' },
  { name: 'message_id', type: 'text' },
  { name: 'message_key', type: 'text' },
  { name: 'headers', type: 'text' },
  { name: 'payload', type: 'text' },
  { name: 'error', type: 'text' },
  { name: 'is_delay_asked', type: 'integer' },
  { name: 'lacks_handler', type: 'integer' },
] as const

/** Returns the columns `is_delay_asked` and `lacks_handler` for a stored error. */
function factsOf(error: string | null): [isDelayAsked: number, lacksHandler: number] {
  if (error === null) return [0, 0]
  const record = parseError(error)
  return [Number(record.retryAfterMs !== undefined), Number(lacksHandler(record))]
}

/** Inserts parked messages when the transaction commits. A message that is already parked keeps its position in the order. */
export async function insertParked(
  tx: Transaction,
  { scope, topic, partition }: ParkingPlace,
  writes: readonly ParkedWrite[],
): Promise<void> {
  if (writes.length === 0) return
  const { store } = tx
  const nowMs = await readNowMs(tx)
  const ownRowOf = await separateTypes(tx, { scope, topic, partition }, writes)
  const separated = writes.map(({ work, ...write }) => ({
    ...write,
    ...work,
    message: ownRowOf(work.message),
  }))
  const rows = separated.map(({ keyQueue, sequence, waitMs, message, delivery, attempt, error }) => [
    ...[scope, topic, partition, keyQueue, sequence, attempt],
    Math.min(nowMs, Number(delivery.pending?.appendedAtMs ?? nowMs)),
    nowMs + waitMs,
    String(message.publishedAtMs), // other producers may send a number that no integer column accepts
    ...[message.id, message.key, JSON.stringify(message.headers ?? {}), message.payload, error],
    ...factsOf(error),
  ])
  const insert = store.dialect.insertRows(store.table('inbox_parked'), COLUMNS, rows, {
    skipExisting: '(message_id, scope, topic)',
  })
  tx.beforeCommit(async () => insert, undefined)
}

/**
 * The table has one row for each id. The returned function gives a message another id if its own belongs to an event of
 * another type. It keeps the event's id in a header, like a message from a broker (broker/envelope.ts).
 */
async function separateTypes(
  tx: Transaction,
  place: ParkingPlace,
  writes: readonly ParkedWrite[],
): Promise<(message: Message) => Message> {
  const ids = writes.flatMap(({ work }) => (work.delivery.pending?.hasRandomId ? [] : work.message.id))
  const stored =
    ids.length === 0
      ? []
      : await tx.query<{ id: string; payload: string; headers: string | null }>(sql`
          select message_id as id, substr(payload, 1, ${sql.raw(String(HEAD_LENGTH))}) as payload, headers
          from ${tx.store.table('inbox_parked')}
          where ${matchesIds(tx, place, ids)}`)
  const types = new Map(
    stored.map(({ id, payload, headers }) => [
      id,
      eventTypeOf({ payload, headers: JSON.parse(headers ?? '{}') }),
    ]),
  )
  return (message) => {
    const type = eventTypeOf(message)
    if (!types.has(message.id)) types.set(message.id, type)
    if (type === undefined || (types.get(message.id) ?? type) === type) return message
    const headers = { ...message.headers, [PRODUCER_ID_HEADER]: JSON.stringify(eventIdOf(message)) }
    return { ...message, id: storableName(`${message.id}~${type}`), headers }
  }
}

/**
 * Returns the store's current time. Retry times use the store's clock, because the next holder of the
 * partition may run on another machine.
 */
async function readNowMs(tx: Transaction): Promise<number> {
  const [row] = await tx.query<{ now_ms: SqlValue }>(sql`select ${tx.store.dialect.nowMs} as now_ms`)
  return Number(row?.now_ms)
}

/** Records that a parked message has failed again. */
export async function updateParked(
  tx: Transaction,
  place: ParkingPlace,
  { keyQueue, work, waitMs }: ParkedWrite,
): Promise<void> {
  const [isDelayAsked, lacks] = factsOf(work.error)
  // A message that has not failed in this process keeps its stored error.
  const setError =
    work.error === null
      ? sql``
      : sql`, error = ${work.error}, is_delay_asked = ${isDelayAsked}, lacks_handler = ${lacks}`
  await tx.execute(sql`
    update ${tx.store.table('inbox_parked')}
    set key_queue = ${keyQueue},
      attempt = ${work.attempt},
      request = nullif(request, 'retry'),
      due_at_ms = ${tx.store.dialect.nowMs} + ${waitMs}${setError}
    where ${matchesIds(tx, place, [work.message.id])}`)
}

/** Deletes parked messages. Call it in the transaction that handles them or stores their dead letters. */
export async function deleteParked(
  tx: Transaction,
  place: ParkingPlace,
  ids: readonly string[],
): Promise<void> {
  await tx.execute(sql`delete from ${tx.store.table('inbox_parked')} where ${matchesIds(tx, place, ids)}`)
}

/**
 * Assigns a group's parked messages and dead letters to the partitions of its current transport. If the
 * consumer has switched to another transport (`hasMoved`), each key gets the partition that the transport
 * chooses for it. Otherwise a message stays in the partition from which it was read, if that still exists.
 *
 * A consumer of the old transport may still retry the messages. That is safe, because both consumers handle a
 * key in the same order, and the idempotency record makes one wait for the other.
 */
export async function repartition(
  store: Store,
  { topic, group }: { readonly topic: string; readonly group: string },
  { broker, hasMoved }: { readonly broker: Broker; readonly hasMoved: boolean },
): Promise<void> {
  const name = sql`coalesce(message_key, message_id)`
  for (const [table, scope, limit] of [
    [store.table('inbox_parked'), sql`scope`, sql``],
    // Dead letters beyond this limit can still be retried, but possibly by a process that does not hold their
    // key's partition.
    [store.table('dead_letter'), sql`source`, sql` limit 10000`],
  ] as const) {
    const ofGroup = sql`${scope} = ${inboxSource(group)} and topic = ${topic}`
    const rows = await readOnPrimary<{ name: string; partition_no: number | null }>(
      store,
      sql`select distinct ${name} as name, partition_no from ${table} where ${ofGroup}${limit}`,
    )
    if (rows.length === 0) continue
    const partitions = await broker.partitionsOf({ topic, group })
    const moves = new Map<number, string[]>()
    for (const row of rows) {
      const from = Number(row.partition_no)
      const to = broker.partitionOfKey?.(row.name, partitions) ?? partitionOf(row.name, partitions)
      if (to === from || (from < partitions && !hasMoved)) continue
      if (!moves.has(to)) moves.set(to, [])
      moves.get(to)?.push(row.name)
    }
    for (const [to, names] of moves)
      await store.execute(sql`
        update ${table}
        set partition_no = ${to}
        where ${ofGroup}
          and ${store.dialect.isOneOf(name, 'text', names)}`)
  }
}

export interface StoredKeyQueue {
  readonly key_queue: string
  readonly last: string | number | bigint
  /** The time until the next attempt. Negative if the attempt is overdue. */
  readonly wait_ms: SqlValue
  /** At least the last error's `retryAfterMs`, which can exceed `maxDelayMs`. 0 if the error has none. */
  readonly asked_ms: SqlValue
}

/**
 * Returns all key queues of the partition. A key queue is the queue of parked messages for one key.
 * `KEY_QUEUES_MAX` in parking.ts limits the number of key queues.
 */
export function readKeyQueues(tx: Transaction, place: ParkingPlace): Promise<StoredKeyQueue[]> {
  return tx.query<StoredKeyQueue>(sql`
    select
      key_queue,
      max(sequence) as last,
      max(due_at_ms) - ${tx.store.dialect.nowMs} as wait_ms,
      max(is_delay_asked) * (max(due_at_ms) - min(parked_at_ms)) as asked_ms
    from ${tx.store.table('inbox_parked')}
    where ${matchesPartition(place)}
    group by key_queue`)
}

export async function countKeyQueues(tx: Reader, place: ParkingPlace): Promise<number> {
  const [row] = await tx.query<{ key_queues: string }>(sql`
    select count(distinct key_queue) as key_queues
    from ${tx.store.table('inbox_parked')}
    where ${matchesPartition(place)}`)
  return Number(row?.key_queues)
}

/** Returns the group's key queues for which an operator has requested an action. */
export function readRequested(store: Store, scope: string) {
  return store.read<{ topic: string; partition_no: unknown; key_queue: string }>(sql`
    select distinct topic, partition_no, key_queue
    from ${store.table('inbox_parked')}
    where scope = ${scope}
      and request is not null`)
}

export interface ParkedMessage {
  readonly message: Message
  /** The number of the next attempt, as stored in the row. */
  readonly attempt: number
  /** The number of started attempts, from `inbox_attempt`. It is 0 if the message has no row there. */
  readonly begun: number
  /** The last error, if an operator has made the message a dead letter. */
  readonly abandoned: Error | undefined
}

/**
 * Returns the first parked messages of one key queue (usually one key), in order. `isAll` is true if the key
 * queue has no further messages.
 */
export async function readParked(
  tx: Reader,
  place: ParkingPlace,
  { keyQueue, limit }: { readonly keyQueue: string; readonly limit: number },
): Promise<{ messages: ParkedMessage[]; isAll: boolean }> {
  const sizes = await tx.query<{ id: string; bytes: number }>(sql`
    select message_id as id, ${MESSAGE_BYTES} as bytes
    from ${tx.store.table('inbox_parked')}
    where ${matchesPartition(place)}
      and key_queue = ${keyQueue}
    order by sequence
    limit ${limit}`)
  const ids = fittingIds(sizes)
  const messages = ids.length === 0 ? [] : await readMessages(tx, place, ids)
  return { messages, isAll: sizes.length < limit && ids.length === sizes.length }
}

async function readMessages(
  tx: Reader,
  place: ParkingPlace,
  ids: readonly string[],
): Promise<ParkedMessage[]> {
  const rows = await tx.query<
    MessageRow & { attempt: number; begun: number | null; abandoned: string | null }
  >(sql`
    select
      message_id, topic, message_key, payload, headers, published_at_ms, attempt,
      case when request = 'give-up' then coalesce(error, 'an operator stopped the retries') end as abandoned,
      (
        select a.attempts
        from ${tx.store.table('inbox_attempt')} a
        where a.scope = p.scope
          and a.id = p.message_id
          and a.phase = p.topic
      ) as begun
    from ${tx.store.table('inbox_parked')} p
    where ${matchesIds(tx, place, ids)}
    order by sequence`)
  return rows.map((row) => ({
    message: messageOfInboxRow(row),
    attempt: Number(row.attempt),
    begun: Number(row.begun ?? 0),
    abandoned: row.abandoned === null ? undefined : restoreError(parseError(row.abandoned)),
  }))
}

function matchesPartition({ scope, topic, partition }: ParkingPlace): Sql {
  return sql`partition_no = ${partition} and scope = ${scope} and topic = ${topic}`
}

/**
 * Matches messages by id. The partition is left out, so that the planner chooses the primary key even with
 * outdated statistics.
 */
function matchesIds(tx: Reader, { scope, topic }: ParkingPlace, ids: readonly string[]): Sql {
  return sql`
    ${tx.store.dialect.isOneOf(sql`message_id`, 'text', ids)} and scope = ${scope} and topic = ${topic}`
}
