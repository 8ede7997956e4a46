/**
 * The throughput, the failures and the lag of the last 24 hours. Each process adds its counts to the row of the
 * current minute. The rows form a ring, so nothing has to be deleted.
 */
import { partitionNumbers } from '../../messaging/queue/retention.ts'
import { sql } from '../../store/sql/sql.ts'
import type { Store } from '../../store/store.ts'
import type { History } from './model.ts'
import type { BoundedReader } from './paging/reader.ts'

export const HISTORY_INTERVAL_MS = 60_000
const MINUTES = sql.raw('1440')
const MINUTE_MS = sql.raw(String(HISTORY_INTERVAL_MS))
/** The tables without an index on the time are sampled. */
const SAMPLE = sql.raw('1000')

export interface WorkCounts {
  handled: number
  failed: number
}

const unwritten = new WeakMap<Store, WorkCounts & { writeFromMs: number }>()

/** The counts that the next write adds. All workers of a process share them. */
export function historyCounts(store: Store): WorkCounts & { writeFromMs: number } {
  const counts = unwritten.get(store) ?? { handled: 0, failed: 0, writeFromMs: 0 }
  unwritten.set(store, counts)
  return counts
}

/** Writes the counts and the current lag, unless this process has done so within the last minute. */
export async function recordHistory(store: Store, signal: AbortSignal): Promise<void> {
  const counts = historyCounts(store)
  const { handled, failed, writeFromMs } = counts
  const { table, dialect, clock } = store
  if (clock.monotonic() < writeFromMs) return
  Object.assign(counts, {
    handled: 0,
    failed: 0,
    writeFromMs: clock.monotonic() + HISTORY_INTERVAL_MS - 1_000,
  })
  const oldest = sql`select min(at_ms) from (
    select (select appended_at_ms from ${table('queue_pending')} where group_id = g.id and partition_no = p.number order by log_offset limit 1) as at_ms
      from (select * from ${table('queue_group')} limit ${SAMPLE}) as g cross join ${partitionNumbers(store)}
    union all select * from (select coalesce(ready_at_ms, published_at_ms) from ${table('outbox')} limit ${SAMPLE}) as ready
    union all select * from (select published_at_ms from ${table('outbox_parked')} limit ${SAMPLE}) as blocked
    union all select * from (select parked_at_ms from ${table('inbox_parked')} limit ${SAMPLE}) as parked) as waiting`
  const earlier = (column: string) =>
    sql.raw(`case when h.minute_no = excluded.minute_no then h.${column} else 0 end`)
  await store.autocommit(
    sql`insert into ${table('history')} as h (slot, minute_no, handled, failed, longest_wait)
      select now_ms / ${MINUTE_MS} % ${MINUTES}, now_ms / ${MINUTE_MS}, cast(${handled} as bigint), cast(${failed} as bigint),
        ${dialect.greatest}(0, now_ms - coalesce((${oldest}), now_ms))
      from (select ${dialect.nowMs} as now_ms) as clock where true
      on conflict (slot) do update set minute_no = excluded.minute_no, longest_wait = excluded.longest_wait,
        handled = excluded.handled + ${earlier('handled')}, failed = excluded.failed + ${earlier('failed')}`,
    { signal },
  )
}

export async function readHistory({ store, nowMs }: BoundedReader): Promise<History> {
  const rows = await store.read<Record<'minute_no' | 'handled' | 'failed' | 'longest_wait', unknown>>(
    sql`select minute_no, handled, failed, longest_wait from ${store.table('history')}
      where minute_no - ${Math.floor(nowMs / HISTORY_INTERVAL_MS)} between 1 - ${MINUTES} and 0 order by minute_no`,
  )
  const minutes = rows.map((row) => ({
    atMs: Number(row.minute_no) * HISTORY_INTERVAL_MS,
    handled: Number(row.handled),
    failed: Number(row.failed),
    lagMs: Number(row.longest_wait),
  }))
  return { minutes, nowMs }
}
