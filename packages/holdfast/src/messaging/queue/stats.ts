import { sql } from '../../store/sql/sql.ts'
import type { Store } from '../../store/store.ts'

/** The backlog of one group in one topic. */
export interface GroupStats {
  readonly topic: string
  readonly group: string
  /** The number of messages that the group has not finished. */
  readonly backlog: number
  /** The age of the oldest message in the backlog, by the store's clock. 0 if the backlog is empty. */
  readonly oldestAgeMs: number
}

/** Returns the backlog of each registered group, sorted by topic and group. Reads at most `maxRows` rows. */
export async function readGroupStats(store: Store, maxRows?: number): Promise<GroupStats[]> {
  const rows = await store.read<{
    topic: string
    group_name: string
    backlog: string
    oldest: string | null
    now_ms: string
  }>(
    sql`select topic, group_name, count(appended_at_ms) as backlog, min(appended_at_ms) as oldest, ${store.dialect.nowMs} as now_ms
      from (select topic, group_name, appended_at_ms from ${store.table('queue_group')} as g
        left join ${store.table('queue_pending')} as p on p.group_id = g.id ${maxRows === undefined ? sql`` : sql`limit ${maxRows}`}) as pending
      group by topic, group_name order by topic, group_name`,
  )
  return rows.map((row) => ({
    topic: row.topic,
    group: row.group_name,
    backlog: Number(row.backlog),
    oldestAgeMs: row.oldest === null ? 0 : Math.max(0, Number(row.now_ms) - Number(row.oldest)),
  }))
}
