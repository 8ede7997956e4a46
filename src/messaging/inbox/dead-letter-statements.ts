import type { LeaseRef } from '../../primitives/lease/lease.ts'
import { byIndex, unindexed } from '../../store/sql/planner.ts'
import { type Sql, sql } from '../../store/sql/sql.ts'
import type { BegunTransaction, Store, Transaction } from '../../store/store.ts'
import type { Message } from '../broker/broker.ts'
import { inboxSource } from '../consumer-id.ts'
import { matching } from '../dead-letters/dead-letters.ts'
import { errorColumns, putDeadLetter } from '../dead-letters/insert-dead-letter.ts'
import type { ConsumerDefinition } from './consumer-options.ts'
import { recordEvents } from './event-records.ts'
import { identityOf } from './handle.ts'
import type { InFlightMessage } from './in-flight.ts'
import { fittingIds, MESSAGE_BYTES, type MessageRow, messageOfInboxRow, PAGE_MAX } from './page.ts'
import type { ParkingPlace } from './parked-rows.ts'

/**
 * Stores the message as a dead letter and marks it as handled, so that duplicates are skipped. Returns false
 * if the message was already marked as handled.
 */
export async function storeDeadLetter(
  tx: Transaction,
  message: Message,
  {
    group,
    retentionMs,
    lease,
    partition,
    attempts,
    error,
    onDeadLetter,
  }: Pick<ConsumerDefinition, 'onDeadLetter'> & {
    readonly group: string
    readonly retentionMs: number
    readonly lease: LeaseRef
    readonly partition: number
    readonly attempts: number
    readonly error: unknown
  },
): Promise<boolean> {
  const [recordId] = await recordEvents(tx, { group, topic: message.topic, lease, retentionMs }, [
    identityOf(message),
  ])
  if (recordId === undefined) return false
  await onDeadLetter?.(tx, group, message)
  await putDeadLetter(tx, {
    source: inboxSource(group),
    message,
    attempts,
    error,
    partition,
  })
  return true
}

const DEAD_KEYS_MAX = 100_000

/** Returns the keys of a partition's dead letters that no newer message has overtaken. */
export async function readDeadKeys(
  tx: Transaction,
  { scope, topic, partition }: ParkingPlace,
): Promise<Set<string>> {
  const rows = await tx.query<{ message_key: string }>(sql`
    select message_key
    from ${tx.store.table('dead_letter')}
    where source = ${scope}
      and topic = ${topic}
      and partition_no = ${partition}
      and is_overtaken = 0
      and message_key is not null
    limit ${DEAD_KEYS_MAX}`)
  return new Set(rows.map((row) => row.message_key))
}

/**
 * Marks older dead letters with the same keys as these messages as overtaken, and withdraws the requests for their
 * retries. The ids of dead letters ascend, so they order the messages that were published in one millisecond.
 */
export async function markOvertaken(
  tx: BegunTransaction,
  group: string,
  deadKeys: Set<string>,
  works: readonly InFlightMessage[],
): Promise<void> {
  for (const { message, retried } of works) {
    const { key, topic, publishedAtMs } = message
    if (key === null || (retried === undefined && !deadKeys.has(key))) continue
    const isOlder =
      retried === undefined ? sql`` : sql` and (published_at_ms, id) < (${publishedAtMs}, ${retried.id})`
    await tx.execute(sql`
      update ${tx.store.table('dead_letter')}
      set is_overtaken = 1, retry_requested = 0
      where ${matching(tx.store, { source: inboxSource(group), topic, key })}
        and is_overtaken = 0
        ${isOlder}`)
    if (retried === undefined) tx.afterCommit(() => void deadKeys.delete(key))
  }
}

const requests = new WeakMap<Store, { readonly atMs: number; readonly rows: Promise<{ source: string }[]> }>()

/**
 * Returns true if an operator has requested an action, such as a retry, for the group. All consumers of a
 * store share the read.
 */
export async function hasRequests(store: Store, group: string, maxAgeMs: number): Promise<boolean> {
  const atMs = store.clock.monotonic()
  let last = requests.get(store)
  if (last === undefined || atMs - last.atMs > maxAgeMs) {
    last = {
      atMs,
      rows: store.read(
        byIndex(sql`
        select source
        from ${store.table('dead_letter')}
        where retry_requested = 1
        union
        select scope
        from ${store.table('inbox_parked')}
        where request is not null`),
      ),
    }
    requests.set(store, last)
  }
  return (await last.rows).some(({ source }) => source === inboxSource(group))
}

/** A dead letter that an operator wants to retry. */
export interface RequestedDeadLetter {
  readonly id: string
  readonly message: Message
  readonly partition: number
  /** The number of earlier attempts. */
  readonly attempts: number
  readonly isOvertaken: boolean
}

type RequestId = Pick<RequestedDeadLetter, 'id' | 'isOvertaken'>

interface FindOptions {
  readonly group: string
  readonly partitions: number
  /** The partitions that this process reads. Must not be empty. */
  readonly held: readonly { readonly topic: string; readonly partition: number }[]
}

/**
 * Returns one page of the dead letters that this consumer must retry, oldest first.
 *
 * A row's `partition_no` can be null, or exceed the topic's current number of partitions. It is mapped to an
 * existing partition, so that exactly one process finds the row.
 */
export async function findRequested(
  tx: Transaction,
  { group, partitions, held }: FindOptions,
): Promise<{ deadLetters: RequestedDeadLetter[]; isAll: boolean }> {
  const place = sql`(
    cast(coalesce(partition_no, 0) % cast(${partitions} as integer) as text) || ' ' || topic
  )`
  const places = held.map(({ topic, partition }) => `${partition} ${topic}`)
  const sizes = await tx.query<{ id: string; bytes: number }>(sql`
    select id, ${MESSAGE_BYTES} as bytes
    from ${tx.store.table('dead_letter')}
    where source = ${inboxSource(group)}
      and retry_requested = 1
      and ${tx.store.dialect.isOneOf(place, 'text', places)}
    order by failed_at_ms
    limit ${PAGE_MAX}`)
  const ids = fittingIds(sizes)
  const deadLetters = ids.length === 0 ? [] : await readDeadLetters(tx, ids, partitions)
  return { deadLetters, isAll: sizes.length < PAGE_MAX && ids.length === sizes.length }
}

async function readDeadLetters(
  tx: Transaction,
  ids: readonly string[],
  partitions: number,
): Promise<RequestedDeadLetter[]> {
  const rows = await tx.query<
    MessageRow & { id: string } & Record<'attempts' | 'partition_no' | 'is_overtaken', unknown>
  >(sql`
    select
      id, attempts, partition_no, is_overtaken, message_id, topic, message_key, payload, headers, published_at_ms
    from ${tx.store.table('dead_letter')}
    where ${tx.store.dialect.isOneOf(sql`id`, 'text', ids)}
    order by published_at_ms, id`)
  return rows.map((row) => ({
    id: row.id,
    partition: Number(row.partition_no) % partitions,
    attempts: Number(row.attempts),
    isOvertaken: Number(row.is_overtaken) === 1,
    message: messageOfInboxRow(row),
  }))
}

/**
 * Clears the retry request before the handler starts, so that one request can cause at most one crash.
 * Returns false if the request no longer exists.
 */
export async function takeRequest(store: Store, request: RequestId, signal: AbortSignal): Promise<boolean> {
  const changed = await store.transaction(
    (tx) =>
      tx.execute(sql`
        update ${store.table('dead_letter')}
        set retry_requested = 0, attempts = attempts + 1
        where ${isUnchanged(request)}
          and ${unindexed(sql`retry_requested = 1`)}`),
    { signal },
  )
  return changed === 1
}

/**
 * Deletes the dead letter in the handler's transaction. Only one transaction can delete the row, so the retry
 * cannot take effect twice. A new idempotency record is therefore not needed.
 */
export async function removeDeadLetter(tx: Transaction, request: RequestId): Promise<boolean> {
  return (
    (await tx.execute(sql`delete from ${tx.store.table('dead_letter')} where ${isUnchanged(request)}`)) === 1
  )
}

/** Records the error of a failed retry. The dead letter is not retried until an operator asks again. */
export async function recordFailedRetry(tx: Transaction, id: string, error: unknown): Promise<void> {
  const [reason, cause, record] = errorColumns(error)
  await tx.execute(sql`
    update ${tx.store.table('dead_letter')}
    set reason = ${reason},
      cause = ${cause},
      error = ${record},
      failed_at_ms = ${tx.store.dialect.nowMs}
    where id = ${id}`)
}

/** Marks the dead letter for a retry again. Call it if the attempt was interrupted. */
export async function restoreRequest(tx: Transaction, request: RequestId): Promise<void> {
  await tx.execute(sql`
    update ${tx.store.table('dead_letter')}
    set retry_requested = 1, attempts = attempts - 1
    where ${isUnchanged(request)}
      and retry_requested = 0`)
}

/** Matches the dead letter, unless it has been overtaken since the request was read. */
function isUnchanged({ id, isOvertaken }: RequestId): Sql {
  return sql`id = ${id} and ${unindexed(sql`is_overtaken = ${Number(isOvertaken)}`)}`
}
