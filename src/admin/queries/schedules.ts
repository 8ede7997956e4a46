import { sql } from '../../store/sql/sql.ts'
import { IS_ARMED } from '../../work/rows/conditions.ts'
import { scopeOf } from '../../work/rows/rows.ts'
import {
  liveRunners,
  parseRunId,
  readScheduleRows,
  type ScheduleRow,
  selectSchedules,
} from '../../work/schedules/schedule-rows.ts'
import { nextTick } from '../../work/schedules/ticks.ts'
import type { PausedSchedule, ScheduleQuery, ScheduleView, WorkerView } from '../model.ts'
import { findKeys, keyRows } from '../paging/groups.ts'
import { allOf, type BoundedReader } from '../paging/reader.ts'
import { readWorkers } from './workers.ts'

const DECLARED_MAX = 1_000

export type WatchedSchedule = Omit<ScheduleView, 'isInUse'>

export async function listSchedules(
  reader: BoundedReader,
  { kind, after, limit }: ScheduleQuery & { readonly limit: number },
): Promise<ScheduleView[]> {
  const { store } = reader
  const where = allOf(
    kind !== undefined && sql`work_name = ${kind}`,
    after !== undefined && sql`name > ${after}`,
  )
  const rows = await selectSchedules(store, sql`${where} order by name limit ${limit}`)
  const kinds = await readWorkers(reader)
  const live = await liveRunners(
    store,
    rows.flatMap(({ runners }) => runners),
  )
  return rows.map((row) => ({
    ...withKind(row, kinds).schedule,
    isInUse: row.runners.some((runner) => live.includes(runner)),
  }))
}

/** Returns a schedule and the kind of work that it starts, as far as they exist. */
export async function readSchedule(reader: BoundedReader, name: string) {
  const [row] = await readScheduleRows(reader.store, [name])
  return row === undefined
    ? { schedule: undefined, kind: undefined }
    : withKind(row, await readWorkers(reader))
}

/** If a schedule runs a function, the pause of its kind is its own. See actions/pauses.ts. */
function withKind(row: ScheduleRow, kinds: readonly WorkerView[]) {
  const kind = kinds.find(({ id }) => id === scopeOf(row.workName))
  return { kind, schedule: toView(kind?.type === 'schedule' ? { ...row, pausedBy: kind.pausedBy } : row) }
}

/** Leaves out the schedules that were set at run time, because no index finds the paused ones among them. */
export async function readPausedSchedules({ store }: BoundedReader): Promise<PausedSchedule[]> {
  const rows = await store.read<{ name: string; paused_by: string }>(sql`
    select name, paused_by
    from ${store.table('work_schedule')} as c
    where is_declared = 1
      and paused_by is not null
      and not exists (
        select 1
        from ${store.table('work_runner')} as r
        where r.name = c.work_name
          and r.owner = ''
          and r.kind = 'schedule'
      )
    order by name
    limit ${DECLARED_MAX}`)
  return rows.map(({ name, paused_by }) => ({ name, pausedBy: paused_by }))
}

/**
 * Returns the schedules whose lag is reported: all that are declared with `hf.cron`, and, of those created at
 * run time, the one that is due first for each kind. Individually paused schedules are left out.
 */
export async function readWatchedSchedules(reader: BoundedReader): Promise<WatchedSchedule[]> {
  const { store } = reader
  const declared = await selectSchedules(
    store,
    sql`is_declared = 1 and paused_by is null order by name limit ${DECLARED_MAX}`,
  )
  const { keys } = await findKeys(reader, { table: 'work_schedule', columns: ['work_name'] })
  const earliest = sql`
    select (
      select name
      from ${store.table('work_schedule')}
      where work_name = g.work_name
        and ${IS_ARMED}
        and is_declared = 0
      order by next_at_ms
      limit 1
    ) as name
    from ${keyRows(reader, ['work_name'], keys)}`
  // In one statement, the planner could walk all schedules in the order of an index, and look each up among these.
  const found = keys.length === 0 ? [] : await store.read<{ name: string | null }>(earliest)
  const names = found.flatMap(({ name }) => name ?? [])
  const others = names.length === 0 ? [] : await readScheduleRows(store, names)
  return [...declared, ...others.toSorted((a, b) => names.indexOf(a.name) - names.indexOf(b.name))].map(
    toView,
  )
}

/** A process with newer time zones or a newer release can store a schedule that this one cannot read. */
function nextTickMs(cron: string, timezone: string, afterMs: number): number | null {
  try {
    return nextTick(cron, timezone, new Date(afterMs))?.getTime() ?? null
  } catch {
    return null
  }
}

function toView({
  name,
  workName,
  cron,
  timezone,
  run,
  isPaused,
  isDeclared,
  ...row
}: ScheduleRow): WatchedSchedule {
  const nextAtMs = nextTickMs(cron, timezone, row.lastTickMs)
  return {
    name,
    kind: workName,
    isDeclared,
    cron,
    timezone,
    last: run && { atMs: parseRunId(run.id)?.atMs ?? row.lastTickMs, workId: run.id, state: run.state },
    nextAtMs,
    lagMs: Math.max(0, row.nowMs - Math.min(nextAtMs ?? Infinity, row.requestedAtMs ?? Infinity)),
    isPaused,
    pausedBy: row.pausedBy,
  }
}
