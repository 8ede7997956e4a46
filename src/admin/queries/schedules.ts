import { sql } from '../../store/sql/sql.ts'
import { IS_ARMED } from '../../work/rows/conditions.ts'
import { parseRunId, type ScheduleRow, selectSchedules } from '../../work/schedules/schedule-rows.ts'
import { nextTick } from '../../work/schedules/ticks.ts'
import type { ScheduleQuery, ScheduleView } from '../model.ts'
import { findKeys, keyRows } from '../paging/groups.ts'
import { allOf, type BoundedReader } from '../paging/reader.ts'

const DECLARED_MAX = 1_000

export async function listSchedules(
  { store }: BoundedReader,
  { kind, after, limit }: ScheduleQuery & { readonly limit: number },
): Promise<ScheduleView[]> {
  const where = allOf(
    kind !== undefined && sql`work_name = ${kind}`,
    after !== undefined && sql`name > ${after}`,
  )
  return (await selectSchedules(store, sql`${where} order by name limit ${limit}`)).map(toView)
}

/**
 * Returns the schedules whose lag is reported: all that are declared with `hf.cron`, and, of those created at
 * run time, the one that is due first for each kind. Individually paused schedules are left out.
 */
export async function readWatchedSchedules(reader: BoundedReader): Promise<ScheduleView[]> {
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
    )
    from ${keyRows(reader, ['work_name'], keys)}`
  const others =
    keys.length === 0 ? [] : await selectSchedules(store, sql`name in (${earliest}) order by work_name`)
  return [...declared, ...others].map(toView)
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
}: ScheduleRow): ScheduleView {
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
  }
}
