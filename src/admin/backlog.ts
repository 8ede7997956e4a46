/**
 * Counts the backlog of each kind, and estimates how fast it is growing or shrinking.
 *
 * Lists count at most 10,000 rows, because every open page polls them. A backlog of 14,000 that falls to 12,500 would look
 * unchanged. So one worker of the store counts up to a million once a minute, and pages read its result from the history.
 */
import { consumerIdSql } from '../messaging/consumer-id-sql.ts'
import { type Sql, sql } from '../store/sql/sql.ts'
import type { Store } from '../store/store.ts'
import { IS_TIMED, inIndex } from '../work/rows/conditions.ts'
import type { Backlog } from './model.ts'
import { capped } from './paging/reader.ts'

export const MINUTE_MS = 60_000
const BACKLOG_MAX = 1_000_000
const KINDS_MAX = sql.raw('1000')

/**
 * Selects the `scope` and the `backlog` of each kind that has one. A backlog is work that is due or waits for a retry. A delay
 * that the code has asked for does not count until it has passed.
 */
export function selectBacklogs({ table, dialect }: Store): Sql {
  const limit = sql.raw(String(BACKLOG_MAX + 1))
  const count = (rows: Sql) => sql`(select count(*) from (select 1 from ${rows} limit ${limit}) as counted)`
  // Each ORDER BY keeps the planner on its index, even if most rows of the table match.
  const ofKind = (state: string, range: Sql) =>
    count(
      sql`${table('work')} as s where s.state = ${sql.raw(`'${state}'`)} and s.name = r.name and ${range}`,
    )
  const all = sql`${inIndex('state')} order by s.started_at_ms`
  const due = sql`${IS_TIMED} and s.poll_at_ms <= (select ${dialect.nowMs}) order by s.poll_at_ms`
  const ofWork = sql`
    ${ofKind('queued', all)} + ${ofKind('retrying', all)} + ${ofKind('scheduled', due)} +
      ${ofKind('waiting', due)}`
  const pending = sql`${table('queue_pending')} where group_id = g.id order by partition_no, log_offset`
  // The three queries count the items of each kind of work, the queued messages of each group, and the parked
  // messages.
  return sql`
    select scope, sum(n) as backlog
    from (
      select 'work/' || r.name as scope, ${ofWork} as n
      from (select name from ${table('work_runner')} where owner = '' limit ${KINDS_MAX}) as r
      union all
      select ${consumerIdSql.scope(sql`g.group_name`, sql`g.topic`)}, ${count(pending)}
      from (select * from ${table('queue_group')} limit ${KINDS_MAX}) as g
      union all
      select ${consumerIdSql.scopeOfSource(sql`scope`, sql`topic`)}, count(*)
      from (select scope, topic from ${table('inbox_parked')} limit ${limit}) as parked
      group by scope, topic
    ) as counts
    group by scope
    having sum(n) > 0`
}

/** The count of one kind at the end of the minute that began at `atMs`. */
export interface CountedMinute {
  readonly atMs: number
  readonly backlog: number
  readonly handled: number
}

/** A backlog's rate of change is averaged over at most this time. */
const RATE_WINDOW_MS = 5 * MINUTE_MS
/** A backlog count that is older than this is ignored as out of date. */
const STALE_MS = 3 * MINUTE_MS
/** A busy kind always has some due work. That does not count as a backlog if the workers can finish it within this time. */
const USUAL_WAIT_MS = 5_000

/**
 * Returns the latest backlog, or null if there is none. `minutes` are oldest first. The rate covers only the minutes since the
 * direction last changed. Otherwise a backlog that was added at once would seem to grow long after it has begun to shrink.
 */
export function backlogOf(minutes: readonly CountedMinute[], nowMs: number): Backlog | null {
  const last = minutes.at(-1)
  if (last === undefined || nowMs - (last.atMs + MINUTE_MS) > STALE_MS) return null
  if (last.backlog <= (last.handled * USUAL_WAIT_MS) / MINUTE_MS) return null
  const count = capped(last.backlog, BACKLOG_MAX)
  const first = beginOfTrend(minutes.filter(({ atMs }) => last.atMs - atMs <= RATE_WINDOW_MS))
  const changePerMinute =
    first === undefined || count.isCapped
      ? null
      : ((last.backlog - first.backlog) * MINUTE_MS) / (last.atMs - first.atMs)
  const isShrinking = changePerMinute !== null && changePerMinute < 0
  return {
    count,
    countedAtMs: last.atMs + MINUTE_MS,
    changePerMinute,
    clearedInMs: isShrinking ? Math.round((last.backlog / -changePerMinute) * MINUTE_MS) : null,
  }
}

/**
 * Returns the minute in which the backlog's current trend (growing, shrinking or unchanged) began. It does
 * not go back past a capped count, because no rate can be computed from one.
 */
function beginOfTrend(minutes: readonly CountedMinute[]): CountedMinute | undefined {
  const directionAfter = (i: number) =>
    Math.sign(Number(minutes[i + 1]?.backlog) - Number(minutes[i]?.backlog))
  const latest = minutes.length - 2
  const turn = minutes.findLastIndex(
    ({ backlog }, i) =>
      i <= latest && (backlog > BACKLOG_MAX || directionAfter(i) !== directionAfter(latest)),
  )
  return turn < latest ? minutes[turn + 1] : undefined
}
