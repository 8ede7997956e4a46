/**
 * The throughput, the failures, the lag and the backlog of the last 24 hours. Workers count in memory, and
 * add their counts to the rows of a minute with one statement. A row belongs to one kind of work, whose
 * `WorkerView.id` is its `scope`.
 *
 * A kind has a row only for the minutes in which it had work. The row of the scope `ALL` is always written,
 * which distinguishes an idle minute from one in which no worker ran. At the end of a minute, each process
 * tries to write its own token into that row. The first to do so counts the backlog for the whole store.
 */

import { randomUUID } from 'node:crypto'
import { isHoldfastError } from '../core/errors/errors.ts'
import { consumerScope } from '../messaging/consumer-id.ts'
import { consumerIdSql } from '../messaging/consumer-id-sql.ts'
import { readBrokerConsumers } from '../messaging/inbox/consumer-life-cycle.ts'
import { partitionNumbers } from '../messaging/queue/retention.ts'
import type { Expiry } from '../primitives/worker/expiry.ts'
import { replanned } from '../store/sql/planner.ts'
import { type Sql, sql } from '../store/sql/sql.ts'
import type { Store } from '../store/store.ts'
import { inIndex } from '../work/rows/conditions.ts'
import { backlogOf, MINUTE_MS, selectBacklogs } from './backlog.ts'
import type { History, HistoryQuery, KindView } from './model.ts'
import type { BoundedReader } from './paging/reader.ts'

const KEPT_MS = 1_440 * MINUTE_MS
const RECENT_MINUTES = 30
const ALL = ''
/** How many rows are read to estimate the lag in a table that has no index on its timestamp. */
const SAMPLE = sql.raw('1000')
const COUNT_TIMEOUT_MS = 30_000

export const historyExpiry: Expiry = {
  table: 'history',
  key: 'scope, at_ms',
  order: 'at_ms',
  afterMs: KEPT_MS,
}

interface WorkCounts {
  readonly handled: number
  /** Attempts that failed and will be retried. */
  readonly retried: number
  /** Work that has failed permanently. */
  readonly failed: number
}

const NONE: WorkCounts = { handled: 0, retried: 0, failed: 0 }

function add(a: WorkCounts, b: WorkCounts, sign: 1 | -1): WorkCounts {
  return {
    handled: a.handled + sign * b.handled,
    retried: a.retried + sign * b.retried,
    failed: a.failed + sign * b.failed,
  }
}

/**
 * The totals of one component of a worker, such as a consumer or the runner, since it started. If the totals
 * restart from zero, `part` is a new object.
 */
export interface WorkTotals extends WorkCounts {
  readonly part: object
  readonly scope: string
}

interface Minute {
  /** The write goes to the minute that was current this many milliseconds ago, on the store's clock. */
  readonly agoMs: number
  /**
   * The first process to store its token for a minute counts that minute's backlog. Null if this process
   * should not count.
   */
  readonly token: string | null
}

interface WrittenRow {
  readonly at_ms: unknown
  readonly counted_by: string | null
}

/** When each store last had a write from this process, on the monotonic clock. */
const lastWrites = new WeakMap<Store, number>()

/** Writes the history of one worker. */
export class HistoryWriter {
  readonly #store: Store
  readonly #readTotals: () => readonly WorkTotals[]
  readonly #written = new WeakMap<object, WorkCounts>()

  constructor(store: Store, readTotals: () => readonly WorkTotals[]) {
    this.#store = store
    this.#readTotals = readTotals
  }

  get hasUnwritten(): boolean {
    return this.#unwritten().length > 0
  }

  /**
   * Writes the counts of the minute that has just ended, so call it at each full minute. It looks back by 30
   * seconds, which finds the right minute even if the store's clock differs a little.
   */
  async closeMinute(signal: AbortSignal): Promise<void> {
    const token = randomUUID()
    const rows = await this.#write({ agoMs: MINUTE_MS / 2, token }, MINUTE_MS / 2, signal)
    const claimed = rows.find((row) => row.counted_by === token)
    if (claimed !== undefined)
      await this.#store.autocommit(replanned(addBacklogs(this.#store, Number(claimed.at_ms))), {
        signal,
        timeoutMs: COUNT_TIMEOUT_MS,
      })
  }

  /**
   * Adds the unwritten counts to the current minute, because a worker that is stopping cannot wait for the
   * minute to end.
   */
  async flush(signal: AbortSignal): Promise<void> {
    await this.#write({ agoMs: 0, token: null }, MINUTE_MS, signal)
  }

  /**
   * Skips the write if there are no new counts and this process has already written within the last
   * `quietMs`.
   */
  async #write(minute: Minute, quietMs: number, signal: AbortSignal): Promise<WrittenRow[]> {
    const store = this.#store
    const added = this.#unwritten()
    const nowMs = store.clock.monotonic()
    if (added.length === 0 && nowMs < (lastWrites.get(store) ?? -Infinity) + quietMs) return []
    lastWrites.set(store, nowMs)
    this.#markWritten(added, 1)
    try {
      return await store.autocommit<WrittenRow>(replanned(addToHistory(store, added, minute)), { signal })
    } catch (error) {
      if (isHoldfastError(error) && error.outcome === 'not-applied') this.#markWritten(added, -1)
      throw error
    }
  }

  #unwritten(): WorkTotals[] {
    return this.#readTotals()
      .map((totals) => ({ ...totals, ...add(totals, this.#written.get(totals.part) ?? NONE, -1) }))
      .filter(({ handled, retried, failed }) => handled + retried + failed > 0)
  }

  #markWritten(added: readonly WorkTotals[], sign: 1 | -1): void {
    for (const counts of added)
      this.#written.set(counts.part, add(this.#written.get(counts.part) ?? NONE, counts, sign))
  }
}

const COUNTS = [
  { name: 'scope', type: 'text' },
  { name: 'handled', type: 'integer' },
  { name: 'retried', type: 'integer' },
  { name: 'failed', type: 'integer' },
] as const

/**
 * Builds the statement that adds this worker's counts to the history. It locks the rows in scope order, so
 * that concurrent workers cannot deadlock.
 */
function addToHistory(store: Store, added: readonly WorkTotals[], { agoMs, token }: Minute): Sql {
  const { table, dialect } = store
  const minute = sql.raw(String(MINUTE_MS))
  const now = sql`(select now_ms from clock)`
  const rows = [{ scope: ALL, ...NONE }, ...added].map((row) => COUNTS.map(({ name }) => row[name]))
  // `samples` has this process's counts, and the times since which work is waiting. `counted` repeats each
  // sample under the empty scope, which has the totals.
  return sql`
    insert into ${table('history')} as h (at_ms, scope, handled, retried, failed, longest_wait, counted_by)
    with clock as materialized (
      select ${dialect.nowMs} as now_ms
    ),
    samples as materialized (
      select g.scope, g.handled, g.retried, g.failed, cast(null as bigint) as since_ms
      from ${dialect.rowsAs('g', COUNTS, rows)}
      union all
      select scope, 0, 0, 0, since_ms
      from (${selectWaiting(store, now)}) as waiting
      where since_ms is not null
    )
    select
      (${now} - ${sql.raw(String(agoMs))}) / ${minute} * ${minute},
      scope, sum(handled), sum(retried), sum(failed),
      ${dialect.greatest}(0, coalesce(${now} - min(since_ms), 0)),
      case when scope = '' then cast(${token} as text) end
    from (
      select *
      from samples
      where scope <> ''
      union all
      select '', handled, retried, failed, since_ms
      from samples
    ) as counted
    where true
    group by scope
    order by scope
    on conflict (scope, at_ms) do update
    set handled = h.handled + excluded.handled,
      retried = h.retried + excluded.retried,
      failed = h.failed + excluded.failed,
      longest_wait = ${dialect.greatest}(h.longest_wait, excluded.longest_wait),
      counted_by = coalesce(h.counted_by, excluded.counted_by)
    returning at_ms, counted_by`
}

/**
 * Counts the backlogs, and stores them in the minute's rows. It locks these rows only after counting, and in
 * the same order as `addToHistory`. A total in the `ALL` row marks the minute as counted.
 */
function addBacklogs(store: Store, atMs: number): Sql {
  return sql`
    insert into ${store.table('history')} as h (at_ms, scope, handled, retried, failed, longest_wait, backlog)
    with backlogs as materialized (${selectBacklogs(store)})
    select cast(${atMs} as bigint), scope, 0, 0, 0, 0, backlog
    from (
      select scope, backlog
      from backlogs
      union all
      select '', coalesce(sum(backlog), 0)
      from backlogs
    ) as counted
    where true
    order by scope
    on conflict (scope, at_ms) do update
    set backlog = excluded.backlog`
}

/**
 * Selects the times at which waiting work became due, each with the scope of its kind. Messages in an outbox
 * belong to no kind.
 */
function selectWaiting(store: Store, now: Sql): Sql {
  const { table } = store
  // The queries of this union sample the queue, the due work items, the consumers' parked messages, the
  // outbox, and its blocked messages.
  return sql`
    select
      ${consumerIdSql.scope(sql`g.group_name`, sql`g.topic`)} as scope,
      (
        select appended_at_ms
        from ${table('queue_pending')}
        where group_id = g.id
          and partition_no = p.number
        order by log_offset
        limit 1
      ) as since_ms
    from (select * from ${table('queue_group')} limit ${SAMPLE}) as g
    cross join ${partitionNumbers(store)}
    union all
    select
      'work/' || r.name,
      (
        select poll_at_ms
        from ${table('work')} as s
        where s.name = r.name
          and ${inIndex('poll')}
          and poll_at_ms between 1 and ${now}
        order by poll_at_ms
        limit 1
      )
    from (select name from ${table('work_runner')} where owner = '' limit ${SAMPLE}) as r
    union all
    select *
    from (
      select ${consumerIdSql.scopeOfSource(sql`scope`, sql`topic`)}, parked_at_ms
      from ${table('inbox_parked')}
      limit ${SAMPLE}
    ) as parked
    union all
    select '', at_ms
    from (
      select coalesce(ready_at_ms, published_at_ms) as at_ms
      from ${table('outbox')}
      limit ${SAMPLE}
    ) as ready
    union all
    select '', published_at_ms
    from (select published_at_ms from ${table('outbox_parked')} limit ${SAMPLE}) as blocked`
}

type HistoryRow = Record<'at_ms' | keyof WorkCounts | 'longest_wait' | 'backlog', unknown> & {
  readonly scope: string
}

function readRows(
  { store, nowMs }: BoundedReader,
  scopes: readonly string[],
  fromMs: number,
): Promise<HistoryRow[]> {
  return store.read(sql`
    select scope, at_ms, handled, retried, failed, longest_wait, backlog
    from ${store.table('history')}
    where ${store.dialect.isOneOf(sql`scope`, 'text', scopes)}
      and at_ms between ${fromMs} and ${nowMs}`)
}

export async function readHistory(reader: BoundedReader, { id = ALL }: HistoryQuery): Promise<History> {
  const { nowMs } = reader
  const rows = await readRows(reader, [ALL, id], nowMs - KEPT_MS)
  const byTime = (scope: string) =>
    new Map(rows.filter((row) => row.scope === scope).map((row) => [Number(row.at_ms), row]))
  const recorded = byTime(ALL)
  const own = byTime(id)
  const lastMs = Math.max(nowMs - MINUTE_MS, ...recorded.keys())
  // The lag of consumers that read from a broker cannot be measured. If there are any, report a lag of 0 as
  // unknown, because events may have waited in the broker.
  const isPartial = (await readBrokerConsumers(reader.store)).some(
    (one) => id === ALL || id === consumerScope(one),
  )
  const minutes: History['minutes'][number][] = []
  for (let atMs = Math.min(...recorded.keys()); atMs <= lastMs; atMs += MINUTE_MS) {
    const { handled = 0, retried = 0, failed = 0, longest_wait = 0 } = own.get(atMs) ?? {}
    const isMeasured = recorded.has(atMs) && (!isPartial || Number(longest_wait) > 0)
    const lagMs = isMeasured ? Number(longest_wait) : null
    const backlog = backlogIn(recorded.get(atMs), own.get(atMs))
    minutes.push({
      atMs,
      handled: Number(handled),
      retried: Number(retried),
      failed: Number(failed),
      lagMs,
      backlog,
    })
  }
  return { minutes, nowMs }
}

/** Returns a kind's backlog in one minute, or null if no worker counted the backlog in that minute. */
function backlogIn(all: HistoryRow | undefined, own: HistoryRow | undefined): number | null {
  return all === undefined || all.backlog === null ? null : Number(own?.backlog ?? 0)
}

/**
 * Reads the recent history of these scopes, and returns a function that looks it up by scope. The current
 * minute is included only if a worker has already written to it.
 */
export async function readRecent(
  reader: BoundedReader,
  scopes: readonly string[],
): Promise<(scope: string) => Pick<KindView, 'recent' | 'backlog'>> {
  const currentMs = reader.nowMs - (reader.nowMs % MINUTE_MS)
  const rows = await readRows(reader, [ALL, ...scopes], currentMs - RECENT_MINUTES * MINUTE_MS)
  const found = new Map(rows.map((row) => [`${row.at_ms} ${row.scope}`, row]))
  const lastMs = found.has(`${currentMs} ${ALL}`) ? currentMs : currentMs - MINUTE_MS
  const times = Array.from(
    { length: RECENT_MINUTES },
    (_, i) => lastMs - (RECENT_MINUTES - 1 - i) * MINUTE_MS,
  )
  return (scope) => {
    const series = (field: keyof WorkCounts) =>
      times.map((atMs) => Number(found.get(`${atMs} ${scope}`)?.[field] ?? 0))
    const counted = times.flatMap((atMs) => {
      const own = found.get(`${atMs} ${scope}`)
      const backlog = backlogIn(found.get(`${atMs} ${ALL}`), own)
      return backlog === null ? [] : { atMs, backlog, handled: Number(own?.handled ?? 0) }
    })
    return {
      recent: { handled: series('handled'), retried: series('retried'), failed: series('failed') },
      backlog: backlogOf(counted, reader.nowMs),
    }
  }
}
