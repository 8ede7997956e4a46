import { sql } from '../../store/sql/sql.ts'
import type { Store } from '../../store/store.ts'
import { partitionNumbers } from './retention.ts'

/** The backlog of one group in one topic. */
export interface QueueGroupStats {
  readonly topic: string
  readonly group: string
  /** The number of messages that the group has not finished. */
  readonly backlog: number
  /** The age of the oldest message in the backlog, by the store's clock. 0 if the backlog is empty. */
  readonly oldestAgeMs: number
}

/** Returns the backlog of each registered group, sorted by topic and group. Counts up to `maxRows` per group. */
export async function readGroupStats(store: Store, maxRows?: number): Promise<QueueGroupStats[]> {
  const pending = sql`from ${store.table('queue_pending')} where group_id = g.id`
  const limit = maxRows === undefined ? sql`` : sql`limit ${maxRows}`
  const rows = await store.read<{
    topic: string
    group_name: string
    backlog: string
    oldest: string | null
    now_ms: string
  }>(sql`
    select
      topic, group_name,
      ${store.dialect.nowMs} as now_ms,
      (select count(*) from (select 1 ${pending} ${limit}) as counted) as backlog,
      (
        select min((select appended_at_ms ${pending} and partition_no = p.number order by log_offset limit 1))
        from ${partitionNumbers(store)}
        where p.number < g.partitions
      ) as oldest
    from ${store.table('queue_group')} as g
    order by topic, group_name`)
  return rows.map((row) => ({
    topic: row.topic,
    group: row.group_name,
    backlog: Number(row.backlog),
    oldestAgeMs: row.oldest === null ? 0 : Math.max(0, Number(row.now_ms) - Number(row.oldest)),
  }))
}
