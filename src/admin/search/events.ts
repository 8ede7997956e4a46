/**
 * Finds the events of a key in the queue's log. An index on the key would slow down every message, so each
 * call reads one window of offsets, and the caller continues with the next.
 */

import { consumerIdSql } from '../../messaging/consumer-id-sql.ts'
import { topicsInLog } from '../../messaging/queue/retention.ts'
import { sql } from '../../store/sql/sql.ts'
import type { RetainedEvent, RetainedEvents } from '../model.ts'
import type { BoundedReader } from '../paging/reader.ts'

const WINDOW = 100_000n
const SHOWN_MAX = 50

export async function findEvents(
  { store }: BoundedReader,
  key: string,
  before?: bigint,
): Promise<RetainedEvents> {
  const { table } = store
  const log = table('queue_message')
  const isBefore = before === undefined ? sql`` : sql` and log_offset < ${before}`
  const [range] = await store.read<Record<'first' | 'last', string | null>>(sql`
    select
      cast(min((select min(log_offset) from ${log} where topic = t.topic)) as text) as first,
      cast(max((select max(log_offset) from ${log} where topic = t.topic${isBefore})) as text) as last
    from ${topicsInLog(store)}`)
  if (range?.first == null || range.last === null) return { items: [], next: null }
  const first = BigInt(range.first)
  const last = BigInt(range.last)
  const rows = await store.read<
    Record<'place' | 'topic' | 'message_id' | 'published_at_ms' | 'partition_no', string>
  >(sql`
    select cast(log_offset as text) as place, topic, message_id, published_at_ms, partition_no
    from ${log}
    where topic in (select topic from ${topicsInLog(store)})
      and log_offset between ${last - WINDOW + 1n} and ${last}
      and message_key = ${key}
    order by log_offset + 0 desc
    limit ${SHOWN_MAX}`)
  const items: RetainedEvent[] = []
  for (const { place, topic, message_id: messageId, published_at_ms, partition_no } of rows) {
    const source = consumerIdSql.source(sql`group_name`)
    const isQueued = sql`exists (
      select 1
      from ${table('queue_pending')}
      where group_id = g.id
        and partition_no = ${Number(partition_no)} % g.partitions
        and log_offset = ${BigInt(place)}
    )`
    const isParked = sql`exists (
      select 1
      from ${table('inbox_parked')}
      where message_id = ${messageId}
        and scope = ${source}
        and topic = g.topic
    )`
    const isDeadLetter = sql`exists (
      select 1
      from ${table('dead_letter')}
      where substr(message_key, 1, 200) = substr(${key}, 1, 200)
        and message_id = ${messageId}
        and source = ${source}
    )`
    const consumers = await store.read<RetainedEvent['consumers'][number]>(sql`
      select
        group_name as ${sql.ident('group')},
        case
          when ${isQueued} then 'queued'
          when ${isParked} then 'parked'
          when ${isDeadLetter} then 'dead-letter'
          else 'handled'
        end as state
      from ${table('queue_group')} as g
      where topic = ${topic}
      order by group_name`)
    items.push({ messageId, topic, key, publishedAtMs: Number(published_at_ms), consumers })
  }
  const reached = rows.length === SHOWN_MAX ? BigInt(rows.at(-1)?.place as string) : last - WINDOW + 1n
  return { items, next: reached > first ? String(reached) : null }
}
