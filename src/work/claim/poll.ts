/** The one statement with which a runner looks for work of all its kinds. */

import { isLeased } from '../../primitives/lease/heartbeat.ts'
import { byIndex, constantLimit, hiddenLimit } from '../../store/sql/planner.ts'
import { type Sql, sql } from '../../store/sql/sql.ts'
import type { Store } from '../../store/store.ts'
import { isKindPaused } from '../rows/can-run.ts'
import { columns } from '../rows/columns.ts'
import { IS_ARMED, inIndex } from '../rows/conditions.ts'
import { RUNNERS } from '../rows/holders.ts'
import { marksOf } from '../rows/ordered.ts'
import { unreadFor } from './events.ts'

/** Describes the work that one runner looks for. */
export interface Wanted {
  readonly kinds: readonly string[]
  readonly owner: string
  /** The names of the schedules that the runner's code declares. */
  readonly declared: readonly string[]
}

/** For each kind, the due time at which the search for its first item begins. See `DueFloor`. */
export type Floors = (kind: string) => number

interface Poll extends Wanted {
  /** The due items of a kind are counted up to this number. */
  readonly maxCount: number
  readonly floors: Floors | undefined
}

export interface DueKind {
  readonly name: string
  /**
   * The number of due items, up to the poll's `maxCount`. `ClaimPlanner` replaces a count that has reached
   * `maxCount` by Infinity.
   */
  readonly count: number
  /**
   * The due time of the kind's first item. A claim can skip the index before this time. If an item with an
   * earlier due time commits later, the next poll finds it.
   */
  readonly sinceMs: number
  /**
   * The highest crash count among the counted items. Items that a crash has interrupted come first in the
   * index, so they are included even if the count stops at its limit.
   */
  readonly crashes: number
}

export interface PollResult {
  readonly due: readonly DueKind[]
  /** The due time of each kind's first item, even if that time has not come, or the kind is paused. */
  readonly firstDueMs: ReadonlyMap<string, number>
  /** The kinds that have unread events for this runner. */
  readonly unread: readonly string[]
  /** The kinds that have a start request from SQL or Python. */
  readonly requested: readonly string[]
  /** The kinds in which an ordered job may be next in line. See rows/ordered.ts. */
  readonly marked: readonly string[]
  /**
   * The kinds that have a schedule whose time has come. The schedule may still have to wait for its previous
   * run to end.
   */
  readonly ticking: readonly string[]
  /** The time until the next scheduled run of a kind that is not in `ticking`, or Infinity. */
  readonly tickInMs: number
  readonly paused: readonly string[]
  /** The number of other runners that run at least one of this runner's kinds. */
  readonly peers: number
  readonly isRegistered: boolean
  readonly hasExpiredRunner: boolean
  readonly nowMs: number
  /** The time until the next known work: 0 or less if it is due, and Infinity if none exists. */
  readonly idleMs: number
}

interface PollRow
  extends Record<'now_ms' | 'marked' | 'peers' | 'is_registered' | 'has_expired', unknown>,
    Record<'due_at_ms' | 'tick_at_ms' | 'unread' | 'requested' | 'is_paused' | 'due' | 'crashes', unknown> {
  /** If no kind has work, the poll returns a single row, in which this is null. */
  readonly kind: string | null
}

export async function pollKinds(store: Store, poll: Poll): Promise<PollResult> {
  const { dialect, table } = store
  // The scan starts at the first due item. While some session keeps an old snapshot, many dead index entries
  // lie before that item.
  const due = sql`
    select crashes
    from ${table('work')}
    where name = found.kind
      and ${inIndex('poll')}
      and poll_at_ms between found.due_at_ms and now_ms
    order by poll_at_ms
    ${hiddenLimit(poll.maxCount)}`
  // The planner cannot see the limit inside `due`, so this adds a constant limit to keep the cost estimate
  // low. With a high estimate, PostgreSQL would JIT-compile the statement whenever the driver cannot send the
  // settings of `byIndex`.
  const counted = sql`select crashes from (${due}) as heads ${constantLimit(COUNT_MAX)}`
  const ofDue = (aggregate: Sql) =>
    sql`case
      when due_at_ms <= now_ms and is_paused = 0 then (select ${aggregate} from (${counted}) as counted)
    end`
  const sharesKind = sql`(
    select 1
    from ${table('work_runner')} as r
    where r.owner = l.name
      and ${dialect.isOneOf(sql`r.name`, 'text', poll.kinds)}
    limit 1
  ) = 1`
  const peers = sql`
    select count(*)
    from ${table('lease')} as l
    where scope = ${RUNNERS}
      and until_ms > 0
      and l.name <> ${poll.owner}
      and ${sharesKind}`
  // `fleet` is one row with the facts about all runners. The join adds a row for each kind that has work or
  // is paused.
  const rows = await store.read<PollRow>(
    byIndex(sql`
      with fleet as materialized (
        select
          ${dialect.nowMs} as now_ms,
          (${peers}) as peers,
          (select 1 from ${table('work_runner')} where owner = ${poll.owner} limit 1) as is_registered,
          case when ${hasExpiredRunner(store)} then 1 else 0 end as has_expired
      )
      select
        now_ms, peers, is_registered, has_expired, kind, due_at_ms, tick_at_ms, unread, requested, marked,
        is_paused,
        ${ofDue(sql`count(*)`)} as due,
        ${ofDue(sql`max(crashes)`)} as crashes
      from fleet
      left join ${firstWork(store, poll, poll.floors)}
        on coalesce(due_at_ms, tick_at_ms, unread, requested, marked) is not null
        or is_paused = 1`),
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
    firstDueMs: new Map(kinds.map(({ kind, due_at_ms }) => [kind, Number(due_at_ms ?? Infinity)])),
    unread: active.filter(({ unread }) => unread !== null).map(({ kind }) => kind),
    requested: kinds.filter(({ requested }) => requested !== null).map(({ kind }) => kind),
    marked: kinds.filter(({ marked }) => marked !== null).map(({ kind }) => kind),
    paused: kinds.filter(({ is_paused }) => Number(is_paused) === 1).map(({ kind }) => kind),
    peers: Number(fleet.peers),
    isRegistered: fleet.is_registered !== null,
    hasExpiredRunner: Number(fleet.has_expired) === 1,
    nowMs,
    idleMs: Math.min(
      ...active.map((row) =>
        (row.unread ?? row.requested ?? row.marked) === null ? Number(row.due_at_ms ?? Infinity) - nowMs : 0,
      ),
    ),
  }
}

/** The highest `maxCount` that a poll may have. */
export const COUNT_MAX = 200

const KIND_AND_FLOOR = columns('kind due_at_ms')

/**
 * Returns the table expression `found`, with one row for each kind. The row has the kind's earliest due time,
 * its next scheduled run, its first unread event, its first start request and whether it has a mark.
 */
export function firstWork(store: Store, { kinds, owner, declared }: Wanted, floors?: Floors): Sql {
  const { dialect, table } = store
  const firstAmong = (range: Sql) => sql`(
    select poll_at_ms
    from ${table('work')}
    where name = g.kind
      and ${inIndex('poll')}${range}
    order by poll_at_ms
    limit 1
  )`
  // An item that has been woken is due at 0, below any floor.
  const firstDue =
    floors === undefined
      ? firstAmong(sql``)
      : sql`coalesce(${firstAmong(sql` and poll_at_ms = 0`)}, ${firstAmong(sql` and poll_at_ms >= g.due_at_ms`)})`
  const given = kinds.map((kind) => [kind, floors?.(kind) ?? 0])
  const nextTick = sql`
    select next_at_ms
    from ${table('work_schedule')}
    where work_name = g.kind
      and ${IS_ARMED}
      and (is_declared = 0 or ${dialect.isOneOf(sql`name`, 'text', declared)})
    order by next_at_ms
    limit 1`
  const firstRequest = sql`
    select number
    from ${table('work_request')}
    where name = g.kind
    order by number
    limit 1`
  return sql`(
    select
      g.kind,
      ${firstDue} as due_at_ms,
      (${nextTick}) as tick_at_ms,
      (select number from ${table('work_signal')} where ${unreadFor(store, owner)} limit 1) as unread,
      (${firstRequest}) as requested,
      (select 1 from ${marksOf(store, sql`g.kind`)} order by work_key limit 1) as marked,
      case when ${isKindPaused(store, sql`g.kind`)} then 1 else 0 end as is_paused
    from ${dialect.rowsAs('g', KIND_AND_FLOOR, given)}
    limit ${kinds.length}
  ) as found`
}

export function hasExpiredRunner(store: Store): Sql {
  return sql`exists (
    select 1
    from ${store.table('lease')}
    where scope = ${RUNNERS}
      and until_ms > 0
      and not ${isLeased(store)}
  )`
}
