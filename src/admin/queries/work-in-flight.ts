import { drainedScopes } from '../../primitives/lease/drained.ts'
import { replanned } from '../../store/sql/planner.ts'
import { sql } from '../../store/sql/sql.ts'
import type { Store } from '../../store/store.ts'
import { isLimited } from '../../work/claim/slot-shares.ts'
import { canRun, isKindPaused } from '../../work/rows/can-run.ts'
import { inIndex } from '../../work/rows/conditions.ts'
import { liveRunnersFrom } from '../../work/rows/holders.ts'
import type { WorkSummary } from '../model.ts'
import { countGroups, type Group, keyRows, mergeGroups, totalOf } from '../paging/groups.ts'
import { type BoundedReader, exactReader, withCappedCounts } from '../paging/reader.ts'
import { UNFINISHED } from './work-counts.ts'
import { readSummaries } from './work-summaries.ts'

export interface WorkInFlight {
  /** The number of items that have not ended and are not stuck. */
  readonly inFlight: number
  /** True if counting has stopped at its limit, so that there are more items than these numbers say. */
  readonly isCapped: boolean
  readonly stuck: number
  /** The age of the oldest item that has not ended, including stuck ones. 0 if none exists. */
  readonly oldestAgeMs: number
  /** The number of items in flight that cannot continue, because no worker runs their kind. */
  readonly unattended: number
  /** The number of items that are more than a minute late. Excludes the items counted in `unattended`. */
  readonly overdue: number
  /** The names of the items that `unattended` and `overdue` count. */
  readonly withoutWorker: readonly string[]
  /** Percentiles of the step durations of recently ended items. Undefined if there are no such steps. */
  readonly stepMs: { readonly p50: number; readonly p95: number } | undefined
  /** At most ten stuck items, oldest first. */
  readonly stuckWork: readonly WorkSummary[]
}

const OVERDUE_MS = 60_000
const STUCK_SHOWN = 10

/** Summarizes the unfinished items. The cost does not grow with the number of items. */
export async function readInFlight(store: Store): Promise<WorkInFlight> {
  const reader = withCappedCounts(await exactReader(store))
  const { groups, hasMore } = await countGroups(reader, UNFINISHED)
  const inFlight = groups.filter(({ key }) => key.state !== 'stuck')
  const stuck = groups.filter(({ key }) => key.state === 'stuck')
  return {
    inFlight: totalOf(reader, inFlight).value,
    isCapped: totalOf(reader, groups, hasMore).isCapped,
    stuck: totalOf(reader, stuck).value,
    oldestAgeMs: Math.max(0, ...groups.map(({ oldestAgeMs }) => oldestAgeMs)),
    ...(await countLate(reader, mergeGroups(reader, inFlight, ['name']))),
    stepMs: await readStepMs(reader),
    stuckWork: await readSummaries(reader, sql`state = 'stuck' order by started_at_ms limit ${STUCK_SHOWN}`),
  }
}

const ENDED_CHECKED = 10_000

/** Finds items that recently ended with an unfinished call. Such a call might have taken effect. */
export async function readUnsettled(store: Store): Promise<string[]> {
  const rows = await store.read<{ id: string }>(sql`
    select s.id
    from (
      select id, incarnation
      from ${store.table('work')}
      where ended_at_ms is not null
      order by ended_at_ms desc
      limit ${ENDED_CHECKED}
    ) as s
    where exists (
      select 1
      from ${store.table('work_call')} as c
      where c.incarnation = s.incarnation
        and c.stage = 0
        and c.kind in (
          'step', 'transaction', 'two-phase', 'http', 'thrift', 'tcc', 'pivot', 'message', 'child'
        )
    )`)
  return rows.map(({ id }) => id)
}

async function countLate(reader: BoundedReader, kinds: readonly Group<'name'>[]) {
  const { store, nowMs, maxCount } = reader
  const late = sql`
    select due_at_ms
    from ${store.table('work')} as s
    where name = g.name
      and ${inIndex('poll')}
      and ${canRun(store)}
      and poll_at_ms < ${nowMs - OVERDUE_MS}
    order by poll_at_ms
    limit ${maxCount}`
  const keys = kinds.map(({ key }) => key)
  const rows =
    kinds.length === 0
      ? []
      : await store.read<
          { limits: string | null } & Record<
            'place' | 'has_worker' | 'is_paused_or_drained' | 'late',
            unknown
          >
        >(
          replanned(sql`
          select
            place,
            (select limits from ${store.table('work_runner')} where name = g.name and owner = '') as limits,
            case
              when exists (select 1 from ${liveRunnersFrom(store)} and r.name = g.name) then 1
              else 0
            end as has_worker,
            case
              when ${isKindPaused(store, sql`g.name`)} or 'work/' || g.name in (${drainedScopes(store)})
              then 1
              else 0
            end as is_paused_or_drained,
            (select count(*) from (${late}) as due where due_at_ms < ${nowMs - OVERDUE_MS}) as late
          from ${keyRows(reader, ['name'], keys)}
          order by place`),
        )
  const found = rows.map(({ place, limits, has_worker, is_paused_or_drained, late }) => {
    const { key, count } = kinds[Number(place)] as Group<'name'>
    const hasWorker = Number(has_worker) === 1
    return {
      name: key.name,
      unattended: hasWorker || Number(is_paused_or_drained) === 1 ? 0 : count.value,
      // A long wait is normal for a kind with a concurrency limit or a rate.
      overdue: hasWorker && !isLimited(JSON.parse(limits ?? '{}')) ? Number(late) : 0,
    }
  })
  return {
    unattended: found.reduce((sum, { unattended }) => sum + unattended, 0),
    overdue: found.reduce((sum, { overdue }) => sum + overdue, 0),
    withoutWorker: found
      .filter(({ unattended, overdue }) => unattended + overdue > 0)
      .map(({ name }) => name),
  }
}

/** Measures step durations, including retries. Samples up to 1,000 steps of the last 300 ended items. */
async function readStepMs({ store }: BoundedReader): Promise<WorkInFlight['stepMs']> {
  const { table } = store
  const rows = await store.read<{ ms: unknown }>(sql`
    select c.settled_at_ms - c.began_at_ms as ms
    from (
      select incarnation
      from ${table('work')}
      where ended_at_ms is not null
      order by ended_at_ms desc
      limit 300
    ) as s
    join ${table('work_call')} as c
      on c.incarnation = s.incarnation
      and c.outcome = 'done'
      and c.kind in ('step', 'transaction', 'two-phase', 'http', 'thrift', 'tcc', 'pivot')
    limit 1000`)
  // Runners estimate the store's clock, so a short step can seem to end before it began.
  const ms = rows.map((row) => Math.max(0, Number(row.ms))).sort((a, b) => a - b)
  if (ms.length === 0) return undefined
  const at = (quantile: number): number => ms[Math.floor(ms.length * quantile)] as number
  return { p50: at(0.5), p95: at(0.95) }
}
