/** The one statement with which a runner looks for work of all its kinds. */

import { isLeased } from '../../primitives/lease/heartbeat.ts'
import { byIndex, constantLimit, hiddenLimit } from '../../store/sql/planner.ts'
import { type Sql, sql } from '../../store/sql/sql.ts'
import type { Store } from '../../store/store.ts'
import { isKindPaused } from '../rows/can-run.ts'
import { kindsAs } from '../rows/columns.ts'
import { RUNNERS } from '../rows/holders.ts'
import { IS_ARMED, inIndex } from '../rows/tables.ts'
import { unreadFor } from './events.ts'

/** Selects the work of one runner. */
export interface Wanted {
  readonly kinds: readonly string[]
  readonly owner: string
  /** The names of the schedules that it declares. */
  readonly declared: readonly string[]
}

interface Poll extends Wanted {
  /** The due items of a kind are counted up to this number. */
  readonly maxCount: number
}

export interface DueKind {
  readonly name: string
  /** The loader replaces the highest count that a poll can return by Infinity. */
  readonly count: number
  /** The due time of the first item. A claim need not look before it; the next poll finds an item that arrives there. */
  readonly sinceMs: number
  /** The most crashes of a counted item. Items that a crash has interrupted are counted first. */
  readonly crashes: number
}

export interface PollResult {
  readonly due: readonly DueKind[]
  /** The kinds that have unread events for this runner. */
  readonly unread: readonly string[]
  /** The kinds whose start SQL or Python has requested. */
  readonly requested: readonly string[]
  /** The kinds that have a schedule whose time has come. Its unfinished run may still hold it back. */
  readonly ticking: readonly string[]
  /** The time until the next tick of another kind, or Infinity. */
  readonly tickInMs: number
  readonly paused: readonly string[]
  /** The number of other runners that have one of the kinds. */
  readonly peers: number
  readonly isRegistered: boolean
  readonly hasExpiredRunner: boolean
  readonly nowMs: number
  /** The time until the next known work: 0 or less if it is due, and Infinity if none exists. */
  readonly idleMs: number
}

interface PollRow
  extends Record<'now_ms' | 'peers' | 'is_registered' | 'has_expired', unknown>,
    Record<'due_at_ms' | 'tick_at_ms' | 'unread' | 'requested' | 'is_paused' | 'due' | 'crashes', unknown> {
  /** Null in the only row, if no kind has work. */
  readonly kind: string | null
}

export async function pollKinds(store: Store, poll: Poll): Promise<PollResult> {
  const { dialect, table } = store
  // Starting at the first due item skips the dead rows that an open snapshot keeps before it.
  const due = sql`select crashes from ${table('work')} where name = found.kind and ${inIndex('poll')}
    and poll_at_ms between found.due_at_ms and now_ms order by poll_at_ms ${hiddenLimit(poll.maxCount)}`
  // The second limit keeps the estimate low for drivers that cannot send the settings of `byIndex`.
  const ofDue = (aggregate: Sql) =>
    sql`case when due_at_ms <= now_ms and is_paused = 0
      then (select ${aggregate} from (select crashes from (${due}) as heads ${constantLimit(COUNT_MAX)}) as counted) end`
  const rows = await store.read<PollRow>(
    byIndex(sql`with fleet as materialized (select ${dialect.nowMs} as now_ms,
        (select count(*) from ${table('lease')} as l where scope = ${RUNNERS} and until_ms > 0 and l.name <> ${poll.owner}
          and (select 1 from ${table('work_runner')} as r where r.owner = l.name and ${dialect.isOneOf(sql`r.name`, 'text', poll.kinds)} limit 1) = 1) as peers,
        (select 1 from ${table('work_runner')} where owner = ${poll.owner} limit 1) as is_registered,
        case when ${hasExpiredRunner(store)} then 1 else 0 end as has_expired)
      select now_ms, peers, is_registered, has_expired, kind, due_at_ms, tick_at_ms, unread, requested, is_paused,
        ${ofDue(sql`count(*)`)} as due, ${ofDue(sql`max(crashes)`)} as crashes
      from fleet left join ${firstWork(store, poll)} 
        on coalesce(due_at_ms, tick_at_ms, unread, requested) is not null or is_paused = 1`),
  )
  const fleet = rows[0] as PollRow
  const nowMs = Number(fleet.now_ms)
  const kinds = rows.filter((row): row is PollRow & { kind: string } => row.kind !== null)
  const active = kinds.filter(({ is_paused }) => Number(is_paused) === 0)
  const ticks = active.map(({ kind, tick_at_ms }) => ({ kind, inMs: Number(tick_at_ms ?? Infinity) - nowMs }))
  return {
    ticking: ticks.filter(({ inMs }) => inMs <= 0).map(({ kind }) => kind),
    tickInMs: Math.min(...ticks.map(({ inMs }) => (inMs > 0 ? inMs : Infinity))),
    due: active
      .map((row) => ({
        name: row.kind,
        count: Number(row.due),
        sinceMs: Number(row.due_at_ms),
        crashes: Number(row.crashes),
      }))
      .filter(({ count }) => count > 0),
    unread: active.filter(({ unread }) => unread !== null).map(({ kind }) => kind),
    requested: kinds.filter(({ requested }) => requested !== null).map(({ kind }) => kind),
    paused: kinds.filter(({ is_paused }) => Number(is_paused) === 1).map(({ kind }) => kind),
    peers: Number(fleet.peers),
    isRegistered: fleet.is_registered !== null,
    hasExpiredRunner: Number(fleet.has_expired) === 1,
    nowMs,
    idleMs: Math.min(
      ...active.map((row) =>
        (row.unread ?? row.requested) === null ? Number(row.due_at_ms ?? Infinity) - nowMs : 0,
      ),
    ),
  }
}

/** Bounds `maxCount`. */
export const COUNT_MAX = 200

/** A table expression with the first waiting item, tick, unread event and requested start of each kind. */
export function firstWork(store: Store, { kinds, owner, declared }: Wanted): Sql {
  const { dialect, table } = store
  return sql`(select g.kind,
      (select poll_at_ms from ${table('work')} where name = g.kind and ${inIndex('poll')} order by poll_at_ms limit 1) as due_at_ms,
      (select next_at_ms from ${table('work_schedule')} where work_name = g.kind and ${IS_ARMED}
        and (is_declared = 0 or ${dialect.isOneOf(sql`name`, 'text', declared)}) order by next_at_ms limit 1) as tick_at_ms,
      (select number from ${table('work_signal')} where ${unreadFor(store, owner)} limit 1) as unread,
      (select number from ${table('work_request')} where name = g.kind order by number limit 1) as requested,
      case when ${isKindPaused(store, sql`g.kind`)} then 1 else 0 end as is_paused
    from ${kindsAs(dialect, kinds)} limit ${kinds.length}) as found`
}

export function hasExpiredRunner(store: Store): Sql {
  return sql`exists (select 1 from ${store.table('lease')} where scope = ${RUNNERS} and until_ms > 0 and not ${isLeased(store)})`
}
