/**
 * The statements that append messages to the queue's log, and that add and delete consumer groups. The migrations
 * explain the locks.
 */

import { randomInt } from 'node:crypto'
import { failpoint } from '../../core/diagnostics/failpoint.ts'
import { HoldfastError } from '../../core/errors/errors.ts'
import type { InsertColumn } from '../../store/sql/dialect.ts'
import { replanned } from '../../store/sql/planner.ts'
import { type Sql, sql } from '../../store/sql/sql.ts'
import type { BegunTransaction, Store, Transaction } from '../../store/store.ts'
import type { Message } from '../broker/broker.ts'
import { partitionOfMessage } from '../broker/partition.ts'
import { OUTBOX_PARTITIONS } from '../outbox/partitions.ts'
import { requireWholeHistory } from './history.ts'
import { serverChanged } from './origin-verifier.ts'
import { retentionOf } from './retention-header.ts'

/** Locks the `queue_head` row until COMMIT, and reserves `count` offsets. Returns the first of them. */
export async function reserveOffsets(tx: Transaction, count: number) {
  const { dialect, table } = tx.store
  const [row] = await tx.query<{ next_offset: string; now_ms: string; server_run: number }>(sql`
    insert into ${table('queue_head')} as head (id, next_offset)
    values (1, ${BigInt(count)})
    on conflict (id) do update
    set next_offset = head.next_offset + ${BigInt(count)}
    returning
      cast(next_offset as text) as next_offset,
      ${dialect.nowMs} as now_ms,
      ${dialect.serverRun} as server_run`)
  const first = BigInt(row?.next_offset ?? 0) - BigInt(count)
  return { first, nowMs: BigInt(row?.now_ms ?? 0), serverRun: Number(row?.server_run) }
}

/**
 * Gives each matching group a pending row for each matching message. `where` can use the aliases `m` for the
 * message and `g` for the group.
 */
export function addPending({ table }: Store, where: Sql): Sql {
  return replanned(sql`
    insert into ${table('queue_pending')} (group_id, log_offset, appended_at_ms, partition_no)
    select g.id, m.log_offset, m.appended_at_ms, m.partition_no % g.partitions
    from ${table('queue_group')} as g
    cross join ${table('queue_message')} as m
    where m.topic = g.topic
      and ${where}`)
}

const COLUMNS: readonly InsertColumn[] = [
  { name: 'log_offset', type: 'bigint' },
  { name: 'partition_no', type: 'integer' },
  { name: 'appended_at_ms', type: 'bigint' },
  { name: 'published_at_ms', type: 'bigint' },
  { name: 'topic', type: 'text' },
  { name: 'message_id', type: 'text' },
  { name: 'message_key', type: 'text' },
  { name: 'payload', type: 'text' },
  { name: 'headers', type: 'text' },
  { name: 'expires_at_ms', type: 'bigint' },
]

/**
 * Appends the messages of a relay.
 * @throws STORE_UNAVAILABLE if the server has restarted or failed over since `serverRun` was read
 */
export async function append(
  tx: Transaction,
  messages: readonly Message[],
  serverRun?: number,
): Promise<void> {
  const { store } = tx
  const { first, nowMs, serverRun: current } = await reserveOffsets(tx, messages.length)
  if (serverRun !== undefined && current !== serverRun) throw serverChanged()
  const rows = messages.map((message, i) => {
    const { topic, id, key, payload, headers, publishedAtMs } = message
    const partition = partitionOfMessage(message, OUTBOX_PARTITIONS)
    const { maxRetentionMs } = retentionOf(headers)
    return [
      first + BigInt(i),
      partition,
      nowMs,
      publishedAtMs,
      topic,
      id,
      key,
      payload,
      JSON.stringify(headers),
      maxRetentionMs === undefined ? null : nowMs + BigInt(maxRetentionMs),
    ]
  })
  await tx.execute(store.dialect.insertRows(store.table('queue_message'), COLUMNS, rows))
  await failpoint('store-queue.append.inserted')
  const topics = store.dialect.isOneOf(sql`g.topic`, 'text', [...new Set(messages.map(({ topic }) => topic))])
  tx.beforeCommit(async () => addPending(store, sql`${topics} and m.log_offset >= ${first}`), undefined)
}

/** Locks the topic until COMMIT, and adds to its numbers of messages that have expired or were erased. */
export async function lockTopic(
  tx: Transaction,
  topic: string,
  { expired = 0, erased = 0 } = {},
): Promise<void> {
  const removed = expired + erased
  await tx.execute(sql`
    insert into ${tx.store.table('queue_topic')} as t (topic, removed, erased)
    values (${topic}, ${removed}, ${erased})
    on conflict (topic) do update
    set removed = t.removed + ${removed}, erased = coalesce(t.erased, 0) + ${erased}`)
}

export interface GroupName {
  readonly topic: string
  readonly group: string
}

interface NewGroup extends GroupName {
  readonly from: 'earliest' | 'latest'
  /** If true, the group is created only if the queue still has all events of the topic. */
  readonly needsHistory?: boolean
  readonly partitions: number
}

/** The timeout for registering a group. It is long, because a new group may have to copy millions of messages. */
export const REGISTER_MS = 300_000

/**
 * Returns the id of a group. Creates the group if it does not exist.
 * @throws CONFIG_INVALID if the group has a different number of partitions; SCHEMA_VERSION_MISMATCH
 */
export async function registerGroup(store: Store, wanted: NewGroup, signal: AbortSignal): Promise<bigint> {
  const find = sql`
    select id, partitions
    from ${store.table('queue_group')}
    where topic = ${wanted.topic}
      and group_name = ${wanted.group}`
  type Found = { id: string | bigint; partitions: number }
  const create = async (tx: BegunTransaction): Promise<Found> => {
    await lockTopic(tx, wanted.topic)
    return (
      (await tx.query<Found>(find))[0] ?? { id: await insertGroup(tx, wanted), partitions: wanted.partitions }
    )
  }
  const { id, partitions } =
    (await store.transaction((tx) => tx.query<Found>(find), { readOnly: true, signal }))[0] ??
    (await store.transaction(create, { isolation: 'read-committed', timeoutMs: REGISTER_MS, signal }))
  if (Number(partitions) === wanted.partitions) return BigInt(id)
  throw new HoldfastError('CONFIG_INVALID', {
    subject: `consumer "${wanted.group}" of "${wanted.topic}"`,
    problems: [
      `it has ${partitions} partitions in the database, but the partitions option is ${wanted.partitions}; ` +
        `the number cannot change for a consumer, so set the option to ${partitions}`,
    ],
  })
}

/**
 * Creates a group. Adds the retained messages to its backlog before it locks the `queue_head` row, so that
 * copying them does not stop the queue.
 */
async function insertGroup(tx: Transaction, wanted: NewGroup): Promise<bigint> {
  const { topic, group, from, partitions } = wanted
  const { store } = tx
  if (wanted.needsHistory) await requireWholeHistory(tx, wanted)
  const id = BigInt(randomInt(2 ** 47))
  await tx.execute(sql`
    insert into ${store.table('queue_group')} (id, topic, group_name, partitions)
    values (${id}, ${topic}, ${group}, ${partitions})`)
  const [head] = await tx.query<{ next_offset: string }>(
    sql`select cast(next_offset as text) as next_offset from ${store.table('queue_head')}`,
  )
  const end = BigInt(head?.next_offset ?? 0)
  const [removed] = await tx.query<{ at: string }>(sql`
    select cast(removed_at_offset as text) as at
    from ${store.table('consumer')}
    where topic = ${topic}
      and group_name = ${group}
      and removed_at_offset is not null`)
  if (from === 'earliest' || removed !== undefined)
    await tx.execute(
      addPending(
        store,
        sql`g.id = ${id} and m.log_offset >= ${BigInt(removed?.at ?? 0)} and m.log_offset < ${end}`,
      ),
    )
  await reserveOffsets(tx, 0)
  await tx.execute(addPending(store, sql`g.id = ${id} and m.log_offset >= ${end}`))
  return id
}

/**
 * Deletes a group, and stores the offset from which to resume if the group is created again. Deletes the
 * backlog before it locks the `queue_head` row, so that a long backlog does not stop the queue. The caller
 * must have called `lockTopic`.
 */
export async function deleteGroup(tx: Transaction, { topic, group }: GroupName): Promise<void> {
  const { table } = tx.store
  const [found] = await tx.query<{ id: string }>(
    sql`select id from ${table('queue_group')} where topic = ${topic} and group_name = ${group}`,
  )
  if (found === undefined) return
  const deletePending = sql`delete from ${table('queue_pending')} where group_id = ${found.id}`
  await tx.execute(deletePending)
  const { first } = await reserveOffsets(tx, 0)
  await tx.execute(deletePending)
  await tx.execute(sql`delete from ${table('queue_group')} where id = ${found.id}`)
  const names = await tx.execute(sql`
    update ${table('consumer')}
    set removed_at_offset = ${first}
    where topic = ${topic}
      and group_name = ${group}`)
  if (names > 0) return
  // The row may not exist yet, because the consumers of a shared queue register their names in their own
  // databases.
  await tx.execute(sql`
    insert into ${table('consumer')} (topic, name, group_name, removed_at_offset)
    values (${topic}, ${group}, ${group}, ${first})
    on conflict (topic, name) do update
    set removed_at_offset = excluded.removed_at_offset`)
}
