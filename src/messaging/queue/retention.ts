import { failpoint } from '../../core/diagnostics/failpoint.ts'
import { parseJsonOr } from '../../core/validation/json.ts'
import { EXPIRY_BATCH, type Sweep } from '../../primitives/worker/expiry.ts'
import { replanned } from '../../store/sql/planner.ts'
import { type Sql, sql } from '../../store/sql/sql.ts'
import type { Store, Transaction } from '../../store/store.ts'
import { RETENTION_HEADER } from '../broker/record.ts'
import { OUTBOX_PARTITIONS } from '../outbox/partitions.ts'
import { lockTopic } from './log.ts'
import { retentionOf } from './retention-header.ts'

const HEADERS = sql.raw(`case when headers like '%"${RETENTION_HEADER}"%' then headers end as headers`)

interface AgedRow {
  readonly age_ms: unknown
  readonly headers: string | null
}

function hasExpired({ age_ms, headers }: AgedRow, isFinished: boolean): boolean {
  const { retentionMs, maxRetentionMs = Infinity } = retentionOf(Object(parseJsonOr(headers ?? '{}', {})))
  return Number(age_ms) >= (isFinished ? retentionMs : maxRetentionMs)
}

/**
 * Returns the table expression `t (topic)`, which lists the topics that have messages in the log, or from
 * which a sweep has deleted messages. It needs two index searches per topic. Each search stops before the
 * next swept topic, which may begin with many dead rows.
 */
export function topicsInLog({ table }: Store): Sql {
  const next = sql`select min(topic) from ${table('queue_message')} where topic > seen.topic`
  const nextTopic = sql`
    select case when swept is null then (${next}) else coalesce((${next} and topic < swept), swept) end
    from (
      select min(topic) as swept
      from ${table('queue_topic')}
      where first_offset > 0
        and topic > seen.topic
    ) as following`
  return sql`(
    with recursive seen (topic) as (
      select cast('' as text)
      union all
      select (${nextTopic})
      from seen
      where topic is not null
    )
    select topic
    from seen
    where topic > ''
  ) as t`
}

/** A condition on `log_offset` that skips the dead rows of a topic. */
function isNotSwept({ table }: Store, topic: Sql): Sql {
  return sql`
    log_offset >= coalesce((select first_offset from ${table('queue_topic')} where topic = ${topic}), 0)`
}

/**
 * Deletes old messages from the beginning of each topic, in one transaction per topic. Returns the number of
 * deleted messages. `more` is true if a batch was full.
 *
 * Several processes may sweep concurrently. A topic without registered groups keeps its messages for
 * `maxRetentionMs`.
 */
export async function sweep(
  store: Store,
  signal: AbortSignal | undefined,
): Promise<{ removed: number; more: boolean }> {
  const { table, dialect } = store
  const isRead = sql`(
    exists (select 1 from ${table('queue_group')} where topic = t.topic)
    or m.log_offset < ${removedBefore(store, sql`t.topic`)}
  )`
  const pendingInAnyGroup = sql`
    select max(
      (
        select 1
        from ${table('queue_pending')}
        where group_id = g.id
          and partition_no = m.partition_no % g.partitions
          and log_offset = m.log_offset
      )
    )
    from ${table('queue_group')} as g
    where g.topic = t.topic`
  // This read avoids a write transaction if there is nothing to delete.
  const oldest = await store.read<AgedRow & { topic: string; is_finished: unknown; has_ended: unknown }>(
    replanned(sql`
      select
        t.topic,
        ${dialect.nowMs} - appended_at_ms as age_ms,
        ${HEADERS},
        case when ${isRead} and (${pendingInAnyGroup}) is null then 1 else 0 end as is_finished,
        (select 1 from ${endedMessages(store, sql`t.topic`, sql`m.appended_at_ms`)} limit 1) as has_ended
      from ${firstMessages(store)}`),
  )
  const candidates = oldest.filter(
    (row) => Number(row.age_ms) < 0 || hasExpired(row, Number(row.is_finished) === 1),
  )
  const counts = [0]
  for (const { topic } of candidates)
    counts.push(
      await store.transaction((tx) => removeOld(tx, topic), { isolation: 'read-committed', signal }),
    )
  for (const { topic } of oldest.filter(({ has_ended }) => has_ended !== null))
    counts.push(
      await store.transaction((tx) => removeEnded(tx, topic), { isolation: 'read-committed', signal }),
    )
  return { removed: counts.reduce((sum, count) => sum + count), more: counts.includes(EXPIRY_BATCH) }
}

/**
 * The cleanup of old messages. It is skipped if the log is empty, as it is when events travel through a
 * broker.
 */
export const messageExpiry: Sweep = {
  candidates: firstMessages,
  sweep: async (store, signal) => (await sweep(store, signal)).more,
}

/** The first message `m` of each topic `t`. */
function firstMessages(store: Store): Sql {
  const { table, dialect } = store
  const first = sql`
    from ${table('queue_message')}
    where topic = t.topic
      and ${isNotSwept(store, sql`t.topic`)}
    order by log_offset
    limit 1`
  // List the columns, because a statement with `select *` would not be prepared.
  const columns = sql`log_offset, appended_at_ms, partition_no, headers`
  return dialect.lateral
    ? sql`${topicsInLog(store)} cross join lateral (select ${columns} ${first}) as m`
    : sql`
        ${topicsInLog(store)}
        cross join ${table('queue_message')} as m
        where m.topic = t.topic
          and m.log_offset = (select log_offset ${first})`
}

/**
 * Finds and deletes old messages. Both steps must be in one transaction, because after a failover the same
 * offsets could belong to new messages.
 */
async function removeOld(tx: Transaction, topic: string): Promise<number> {
  const { table, dialect } = tx.store
  await lockTopic(tx, topic)
  const rows = await tx.query<AgedRow & { log_offset: string }>(
    replanned(sql`
      select cast(log_offset as text) as log_offset, ${dialect.nowMs} - appended_at_ms as age_ms, ${HEADERS}
      from ${table('queue_message')} as m
      where topic = ${topic}
        and ${isNotSwept(tx.store, sql`${topic}`)}
      order by m.log_offset
      limit ${EXPIRY_BATCH}`),
  )
  const [first, end] = [rows[0], rows.at(-1)].map((row) => BigInt(row?.log_offset ?? 0)) as [bigint, bigint]
  const needed = await firstNeeded(tx, topic, sql`log_offset between ${first} and ${end}`)
  let last: bigint | undefined
  for (const row of rows) {
    const offset = BigInt(row.log_offset)
    const ageMs = Number(row.age_ms)
    // Skip the age check for a message with a future timestamp, which comes from a wrong clock. It is at
    // least as old as the next message, and is deleted together with that one.
    if (ageMs < 0) continue
    if (!hasExpired(row, needed === undefined || offset < needed)) break
    last = offset
  }
  if (last === undefined) return 0
  const count = await tx.execute(
    replanned(sql`
      delete from ${table('queue_message')}
      where topic = ${topic}
        and log_offset between ${first} and ${last}`),
  )
  if (needed !== undefined && last >= needed)
    await tx.execute(sql`
      delete from ${table('queue_pending')}
      where log_offset between ${first} and ${last}
        and group_id in (select id from ${table('queue_group')} where topic = ${topic})`)
  await failpoint('store-queue.sweep.deleted')
  await tx.execute(sql`
    update ${table('queue_topic')}
    set removed = removed + ${count}, first_offset = ${last + 1n}
    where topic = ${topic}`)
  return count
}

/**
 * Returns the SQL after FROM for the messages that have exceeded their `maxRetentionMs`. None of them can
 * have expired before the topic's first message was appended, so pass that time as `afterMs` to skip older,
 * dead index entries.
 */
function endedMessages({ table, dialect }: Store, topic: Sql, afterMs: Sql): Sql {
  return sql`
    ${table('queue_message')}
    where topic = ${topic}
      and expires_at_ms between ${afterMs} + 1 and (select ${dialect.nowMs})
    order by expires_at_ms`
}

/**
 * Deletes messages that have reached their `maxRetentionMs`, even though an earlier message must be kept
 * longer.
 */
async function removeEnded(tx: Transaction, topic: string): Promise<number> {
  const { table, dialect } = tx.store
  await lockTopic(tx, topic)
  const rows = await tx.query<{ place: string }>(
    replanned(sql`
      select cast(log_offset as text) as place
      from ${endedMessages(tx.store, sql`${topic}`, sql`0`)}
      limit ${EXPIRY_BATCH}`),
  )
  if (rows.length === 0) return 0
  const isEnded = dialect.isOneOf(
    sql`log_offset`,
    'bigint',
    rows.map(({ place }) => BigInt(place)),
  )
  await tx.execute(
    replanned(sql`delete from ${table('queue_message')} where topic = ${topic} and ${isEnded}`),
  )
  await tx.execute(
    replanned(sql`
      delete from ${table('queue_pending')}
      where ${isEnded}
        and (group_id, partition_no) in (
          select g.id, p.number
          from ${groupPartitions(tx.store)} and g.topic = ${topic}
        )`),
  )
  await lockTopic(tx, topic, { expired: rows.length })
  return rows.length
}

/** Returns the first offset of the batch that a group has not finished, if any. See also `removedBefore`. */
async function firstNeeded(tx: Transaction, topic: string, isInBatch: Sql): Promise<bigint | undefined> {
  const { store } = tx
  const [row] = await tx.query<{ partitions: unknown; unread: string; first: string | null }>(
    replanned(sql`
      select
        count(*) as partitions,
        cast(${removedBefore(store, sql`${topic}`)} as text) as unread,
        cast(
          min(
            (
              select min(log_offset)
              from ${store.table('queue_pending')}
              where group_id = g.id
                and partition_no = p.number
                and ${isInBatch}
            )
          ) as text
        ) as first
      from ${groupPartitions(store)} and g.topic = ${topic}`),
  )
  if (Number(row?.partitions) === 0) return BigInt(row?.unread ?? 0)
  return row?.first == null ? undefined : BigInt(row.first)
}

/**
 * Selects the offset from which a topic without consumer groups keeps its messages. Earlier messages were
 * meant for groups that have been removed.
 */
export function removedBefore({ table }: Store, topic: Sql): Sql {
  return sql`(
    select coalesce(max(c.removed_at_offset), 0)
    from ${table('consumer')} as c
    where c.topic = ${topic}
  )`
}

/** The FROM and WHERE clauses for each group `g` with each of its partitions `p.number`. */
export function groupPartitions(store: Store): Sql {
  return sql`
    ${store.table('queue_group')} as g
    cross join ${partitionNumbers(store)}
    where p.number < g.partitions`
}

/** The numbers of all partitions, as the column `p.number`. */
export function partitionNumbers({ dialect }: Store): Sql {
  const numbers = Array.from({ length: OUTBOX_PARTITIONS }, (_, i) => [i])
  return dialect.rowsAs('p', [{ name: 'number', type: 'integer' }], numbers)
}
