import { sql } from '../../../store/sql/sql.ts'
import type { Store } from '../../../store/store.ts'

/** The backlog of one group in one topic. */
export interface GroupStats {
  readonly topic: string
  readonly group: string
  /** The number of messages from the group's stored cursors to the end of the topic. */
  readonly backlog: number
  /** The age of the oldest message in the backlog, by the store's clock. 0 if the backlog is empty. */
  readonly oldestAgeMs: number
}

/** Returns the backlog of each registered group, sorted by topic and group. */
export async function readGroupStats(store: Store): Promise<GroupStats[]> {
  const partition = store.table('queue_partition')
  const cursor = store.table('queue_cursor')
  const message = store.table('queue_message')
  const rows = await store.transaction(
    (tx) =>
      tx.query<{ topic: string; group_name: string; backlog: string; oldest: string | null; now_ms: string }>(
        sql`select p.topic, c.group_name, sum(p.next_offset - c.next_offset) as backlog, min((select m.appended_at_ms from ${message} m where m.partition_id = p.id and m.log_offset = c.next_offset)) as oldest, ${store.dialect.nowMs} as now_ms from ${cursor} c join ${partition} p on p.id = c.partition_id group by p.topic, c.group_name order by p.topic, c.group_name`,
      ),
    { readOnly: true },
  )
  return rows.map((row) => ({
    topic: row.topic,
    group: row.group_name,
    backlog: Number(row.backlog),
    oldestAgeMs: row.oldest === null ? 0 : Math.max(0, Number(row.now_ms) - Number(row.oldest)),
  }))
}
