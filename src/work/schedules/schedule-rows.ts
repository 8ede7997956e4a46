/**
 * The statements on `work_schedule`, which has one row per schedule. The code declares a schedule with
 * `hf.cron` (schedules/declared-schedules.ts), or the application sets it at run time (set-schedule.ts).
 * schedules/due-schedules.ts starts the runs of both.
 */

import { HoldfastError } from '../../core/errors/errors.ts'
import { constantLimit } from '../../store/sql/planner.ts'
import { type Sql, sql } from '../../store/sql/sql.ts'
import type { Store, Transaction } from '../../store/store.ts'
import { isKindPaused } from '../rows/can-run.ts'
import { columns } from '../rows/columns.ts'
import { IS_ARMED, IS_IN_FLIGHT } from '../rows/conditions.ts'
import { currentState } from '../rows/current-state.ts'
import { liveRunnersFrom } from '../rows/holders.ts'
import { TICK_PRIORITY, type WorkRow } from '../rows/rows.ts'
import { isInFlight, type WorkState } from '../rows/states.ts'
import { nextTick } from './ticks.ts'

/** A schedule as one version of the application defines it. */
export interface ScheduleVersion {
  readonly cron: string
  readonly timezone: string
  readonly workName: string
}

export interface ScheduleRunner extends ScheduleVersion {
  /** The name of the runner's lease. */
  readonly owner: string
  /**
   * True if the schedule runs a plain function, as in `DeclaredSchedule`. An operator can then end an
   * unfinished run without having its code.
   */
  readonly isFunction?: boolean | undefined
}

export interface ScheduleRow extends ScheduleVersion {
  readonly name: string
  /**
   * The time of the last tick that has run, or the time at which the schedule was created. Only later ticks
   * can run.
   */
  readonly lastTickMs: number
  /** The runners that have declared the schedule, with the newest version last. Some may have stopped. */
  readonly runners: readonly ScheduleRunner[]
  /** The latest run, unless its item was deleted. */
  readonly run: { readonly id: string; readonly state: WorkState } | null
  /** When an operator asked for a run that has not started yet. */
  readonly requestedAtMs: number | null
  /** True if an operator has paused the schedule, or its kind of work. */
  readonly isPaused: boolean
  /** The operator who has paused the schedule itself, or null. */
  readonly pausedBy: string | null
  /** False if the application has set the schedule at run time. */
  readonly isDeclared: boolean
  readonly nowMs: number
}

interface StoredSchedule
  extends Record<'name' | 'cron' | 'timezone' | 'work_name' | 'runners' | 'run_id', string>,
    Record<'last_tick_ms' | 'requested_at_ms' | 'is_paused' | 'is_declared' | 'now_ms', unknown> {
  readonly state: WorkState | null
  readonly paused_by: string | null
}

export function runIdOf(name: string, tick: Date): string {
  return `${name}@${tick.toISOString()}`
}

/** The inverse of `runIdOf`. */
export function parseRunId(id: string): { readonly name: string; readonly atMs: number } | undefined {
  const [, name, tick = ''] = /^(.*)@([\d-]+T[\d:.]+Z)$/s.exec(id) ?? []
  return name === undefined ? undefined : { name, atMs: Date.parse(tick) }
}

/** Returns the tick for which a schedule has started this item, or undefined if no schedule has. */
export function tickOf({ id, name, priority }: Pick<WorkRow, 'id' | 'name' | 'priority'>): Date | undefined {
  const run = id.endsWith('Z') ? parseRunId(id) : undefined
  const isRun = run !== undefined && (priority === TICK_PRIORITY || run.name.startsWith(`${name}/`))
  return isRun ? new Date(run.atMs) : undefined
}

/**
 * How many of the latest runs `selectOpenRun` examines. Normally only the last run can be unfinished, but an
 * operator's retry can reopen an earlier one.
 */
const RUNS_SEARCHED = 100

/**
 * Selects the id of an unfinished run of a schedule that is being created. A schedule with this name may have
 * existed before, and its last run may still be going on.
 *
 * The ids of the runs are `NAME@TICK`. In every collation, the BETWEEN range includes them all. It can
 * include other ids too, so the prefix and the length are checked as well.
 */
export function selectOpenRun({ table }: Store, name: Sql | string): Sql {
  const prefix = sql`(cast(${name} as text) || '@')`
  const tickLength = sql.raw(String(new Date(0).toISOString().length))
  const latestRuns = sql`
    select id, phase
    from ${table('work')}
    where id between ${prefix} || '0' and ${prefix} || '9999'
      and substr(id, 1, length(${prefix})) = ${prefix}
      and length(id) = length(${prefix}) + ${tickLength}
    order by id desc
    ${constantLimit(RUNS_SEARCHED)}`
  return sql`(select id from (${latestRuns}) as runs where ${IS_IN_FLIGHT} limit 1)`
}

/** True if the latest run has not finished and is not stuck. */
export function hasOpenRun({ run }: ScheduleRow): boolean {
  return run !== null && isInFlight(run.state)
}

/** Reads the named schedules. */
export function readScheduleRows(
  store: Store,
  names: readonly string[],
  tx?: Transaction,
): Promise<ScheduleRow[]> {
  return selectSchedules(store, sql`${store.dialect.isOneOf(sql`name`, 'text', names)} order by name`, tx)
}

/** `selection` is a condition on the alias `c`. It can end with ORDER BY and LIMIT. */
export async function selectSchedules(
  store: Store,
  selection: Sql,
  tx?: Transaction,
): Promise<ScheduleRow[]> {
  const { dialect, table } = store
  const select = sql`
    select
      name, cron, timezone, work_name, runners, run_id, last_tick_ms, requested_at_ms, is_declared, paused_by,
      ${dialect.nowMs} as now_ms,
      (select ${currentState(store)} from ${table('work')} as s where id = c.run_id) as state,
      case
        when paused_by is not null or ${isKindPaused(store, sql`c.work_name`)} then 1
        else 0
      end as is_paused
    from ${table('work_schedule')} as c
    where ${selection}`
  const rows = await (tx ? tx.query<StoredSchedule>(select) : store.read<StoredSchedule>(select))
  return rows.map((row) => ({
    name: row.name,
    cron: row.cron,
    timezone: row.timezone,
    workName: row.work_name,
    lastTickMs: Number(row.last_tick_ms),
    runners: JSON.parse(row.runners),
    run: row.state === null ? null : { id: row.run_id, state: row.state },
    requestedAtMs: row.requested_at_ms === null ? null : Number(row.requested_at_ms),
    isPaused: Number(row.is_paused) === 1,
    pausedBy: row.paused_by,
    isDeclared: Number(row.is_declared) === 1,
    nowMs: Number(row.now_ms),
  }))
}

/**
 * Locks the schedules' rows until COMMIT, and returns them. Creates the missing rows. For a new schedule, only future
 * ticks run. All processes lock the rows in the order of their names, so that they cannot deadlock.
 */
export async function lockSchedules(
  tx: Transaction,
  schedules: readonly (ScheduleVersion & { readonly name: string })[],
): Promise<ScheduleRow[]> {
  const { store } = tx
  const { dialect, table } = store
  const rows = schedules
    .toSorted((a, b) => (a.name < b.name ? -1 : 1))
    .map(({ name, cron, timezone, workName }) => [name, cron, timezone, workName])
  // The update changes nothing. It only locks a row that already exists.
  await tx.query(sql`
    insert into ${table('work_schedule')} as c (name, last_tick_ms, cron, timezone, work_name, run_id)
    select g.name, ${dialect.nowMs}, g.cron, g.timezone, g.work_name, ${selectOpenRun(store, sql`g.name`)}
    from ${dialect.rowsAs('g', columns('name cron timezone work_name'), rows)}
    where 1 = 1
    on conflict (name) do update
    set cron = c.cron
    returning name`)
  return readScheduleRows(
    store,
    schedules.map(({ name }) => name),
    tx,
  )
}

const WRITTEN = columns('name cron timezone work_name last_tick_ms runners run_id requested_at_ms next_at_ms')

/** Updates the schedules' rows. The transaction must have locked them with `lockSchedules`. */
export async function writeSchedules(tx: Transaction, schedules: readonly ScheduleRow[]): Promise<void> {
  const { dialect, table } = tx.store
  const rows = schedules.map((row) => [
    row.name,
    row.cron,
    row.timezone,
    row.workName,
    row.lastTickMs,
    JSON.stringify(row.runners),
    row.run?.id ?? null,
    row.requestedAtMs,
    nextAtMsOf(row),
  ])
  const names = schedules.map(({ name }) => name)
  await tx.execute(sql`
    update ${table('work_schedule')} as c
    set cron = g.cron,
      timezone = g.timezone,
      work_name = g.work_name,
      last_tick_ms = g.last_tick_ms,
      runners = g.runners,
      run_id = g.run_id,
      requested_at_ms = g.requested_at_ms,
      next_at_ms = g.next_at_ms
    from ${dialect.rowsAs('g', WRITTEN, rows)}
    where c.name = g.name
      and ${dialect.isOneOf(sql`c.name`, 'text', names)}`)
}

/** Returns the time at which the next run is due, or null if the expression has no further tick. */
export function nextAtMsOf(
  row: Pick<ScheduleRow, 'cron' | 'timezone' | 'lastTickMs' | 'requestedAtMs'>,
): number | null {
  return row.requestedAtMs ?? nextTick(row.cron, row.timezone, new Date(row.lastTickMs))?.getTime() ?? null
}

/**
 * Returns the SQL after FROM for the schedules of one kind whose next run can start, as `c`. A declared
 * schedule runs only in the processes that declare its current version.
 */
export function dueSchedulesFrom(
  store: Store,
  workName: string,
  declared: readonly (ScheduleVersion & { readonly name: string })[],
): Sql {
  const { table, dialect } = store
  const versions = declared.map(({ name, cron, timezone }) => `${name}\n${cron}\n${timezone}`)
  const version = sql`(name || ${'\n'} || cron || ${'\n'} || timezone)`
  return sql`
    ${table('work_schedule')} as c
    where work_name = ${workName}
      and ${IS_ARMED}
      and next_at_ms <= (select ${dialect.nowMs})
      and (is_declared = 0 or ${dialect.isOneOf(version, 'text', versions)})
      and (select ${IS_IN_FLIGHT} from ${table('work')} where id = c.run_id) is not true`
}

/** Returns the runners that have neither stopped nor lost their leases. */
export async function liveRunners(
  store: Store,
  runners: readonly ScheduleRunner[],
  tx?: Transaction,
): Promise<ScheduleRunner[]> {
  if (runners.length === 0) return []
  const names = runners.map(({ workName }) => workName)
  const select = sql`
    select r.owner as name
    from ${liveRunnersFrom(store)} and ${store.dialect.isOneOf(sql`r.name`, 'text', names)}`
  const members = await (tx ? tx.query<{ name: string }>(select) : store.read<{ name: string }>(select))
  return runners.filter(({ owner }) => members.some(({ name }) => name === owner))
}

/**
 * Call it before an operator resumes a failed or stuck item. If the item is the run of a schedule, it becomes that
 * schedule's current run again, so that no other run starts until it ends.
 * @throws WORK_STATE if the schedule has another unfinished run
 */
export async function reopenRun(tx: Transaction, id: string): Promise<void> {
  const name = parseRunId(id)?.name
  const [found] = name === undefined ? [] : await readScheduleRows(tx.store, [name], tx)
  if (found === undefined) return
  const [row] = (await lockSchedules(tx, [found])) as [ScheduleRow]
  if (hasOpenRun(row) && row.run?.id !== id)
    throw new HoldfastError('WORK_STATE', {
      reason: `the schedule "${name}" has the unfinished run "${row.run?.id}"; try again when that run has finished`,
    })
  await writeSchedules(tx, [{ ...row, run: { id, state: 'queued' } }])
}
