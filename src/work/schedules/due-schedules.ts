/**
 * Starts the runs of schedules, by the store's clock. A run starts in the transaction that locks and advances
 * the schedule's row, so any number of processes can run a schedule. The runner's poll reads the earliest
 * `next_at_ms` of each kind, so a schedule costs nothing until it is due.
 *
 * No run starts while the latest run is unfinished, or while the schedule or its kind is paused. Afterwards,
 * as after an outage, only the latest missed tick runs.
 */
import type { Log } from '../../core/diagnostics/log.ts'
import { decodeResult } from '../../core/validation/codec.ts'
import { storeIdOf } from '../../primitives/idempotency/cause.ts'
import { wakeAfter } from '../../store/orm/call-in.ts'
import { sql } from '../../store/sql/sql.ts'
import type { Store, Transaction } from '../../store/store.ts'
import { runSteps } from '../../store/transaction/steps.ts'
import type { ResolvedDefinition } from '../definition/definition.ts'
import { columns } from '../rows/columns.ts'
import { type InputCheck, incarnationOfRequest, type NewItem, TICK_PRIORITY } from '../rows/rows.ts'
import { insertUnlessTaken } from '../rows/start-statements.ts'
import { wakeRunner } from '../rows/wake-runners.ts'
import { newItem, prepareStart } from '../start/start.ts'
import { type DeclaredSchedule, versionsFor } from './declared-schedules.ts'
import {
  dueSchedulesFrom,
  hasOpenRun,
  nextAtMsOf,
  readScheduleRows,
  runIdOf,
  type ScheduleRow,
} from './schedule-rows.ts'
import { latestTick } from './ticks.ts'

const BATCH_MAX = 100
/**
 * If a schedule's run cannot be started, it is tried again after this time, so that it does not hold back
 * other schedules.
 */
const REFUSED_MS = 10_000
/**
 * A schedule stays due while its previous run is unfinished, so each search for due schedules reads it again.
 * After a search that finds nothing to start, the runner pauses, so that searching takes at most this share
 * of its time.
 */
const SEARCH_SHARE = 0.05

interface Pass {
  readonly schedules: readonly DeclaredSchedule[]
  readonly pollIntervalMs: number
  readonly log: Log
  readonly signal: AbortSignal
}

/** The stored input, context, key and subject for the runs of a schedule that was created at run time. */
interface StoredStart extends Record<'input' | 'context' | 'work_key' | 'subject', string | null> {
  readonly name: string
  readonly input_check: unknown
}

interface Advance {
  readonly row: ScheduleRow
  readonly nextAtMs: number | null
  readonly start?: NewItem
}

/** Starts the due runs of one kind of work. */
export async function startDueRuns(store: Store, definition: ResolvedDefinition, pass: Pass): Promise<void> {
  const { clock, dialect } = store
  const { signal } = pass
  const due = dueSchedulesFrom(store, definition.name, versionsFor(definition, pass.schedules))
  const searchedAtMs = clock.monotonic()
  if ((await store.read(sql`select 1 as found from ${due} limit 1`)).length === 0)
    return clock.sleep(
      Math.max(pass.pollIntervalMs, (clock.monotonic() - searchedAtMs) / SEARCH_SHARE),
      signal,
    )
  // Skips the rows that another runner is advancing, or that an open transaction of the application has
  // changed.
  const lock = sql`
    select name, input, input_check, context, work_key, subject
    from ${due}
    order by next_at_ms
    limit ${sql.raw(String(BATCH_MAX))}
    ${dialect.forUpdate({ skipLocked: dialect.skipLocked })}`
  for (let count = BATCH_MAX; count === BATCH_MAX;)
    count = await store.transaction(
      async (tx) => advanceAll(tx, definition, await tx.query<StoredStart>(lock), pass),
      {
        isolation: 'read-committed',
        urgent: true,
        signal,
      },
    )
}

/** Returns the number of schedules that it has advanced. */
async function advanceAll(
  tx: Transaction,
  definition: ResolvedDefinition,
  locked: readonly StoredStart[],
  { log }: Pass,
): Promise<number> {
  if (locked.length === 0) return 0
  const { store } = tx
  const starts = new Map(locked.map((start) => [start.name, start]))
  // Read the rows again. The snapshot of the locking statement can lack a run that another runner has just
  // started.
  const rows = await readScheduleRows(store, [...starts.keys()], tx)
  const advances: Advance[] = []
  for (const row of rows.filter((one) => !one.isPaused && !hasOpenRun(one))) {
    try {
      advances.push(await advance(store, definition, row, starts.get(row.name) as StoredStart))
    } catch (error) {
      log.warn('could not start the run of a schedule; retrying', {
        schedule: row.name,
        error,
        isRetried: true,
      })
      advances.push({ row, nextAtMs: row.nowMs + REFUSED_MS })
    }
  }
  // A run's id contains its tick. If the id is taken, that tick has already run before the clock was set
  // back, so the insert skips it.
  const storeId = await runSteps(storeIdOf(tx))
  // If a failover loses the start, the tick runs again, and must keep its idempotency keys.
  const runs = advances.flatMap(({ start }) =>
    start ? { ...start, incarnation: incarnationOfRequest(`${storeId} ${start.id}`) } : [],
  )
  await runSteps(insertUnlessTaken(tx, runs))
  await writeAdvances(tx, advances)
  wakeAfter(tx, () => wakeRunner(store, definition.name))
  return advances.length
}

async function advance(
  store: Store,
  definition: ResolvedDefinition,
  due: ScheduleRow,
  stored: StoredStart,
): Promise<Advance> {
  const isRequested = due.requestedAtMs !== null
  const tick = isRequested ? new Date(due.requestedAtMs) : latestTick(due, due.lastTickMs, due.nowMs)
  if (tick === undefined) return { row: due, nextAtMs: nextAtMsOf(due) }
  const id = runIdOf(due.name, tick)
  const start = due.isDeclared
    ? await prepareStart(store, definition, tick, { id, priority: TICK_PRIORITY })
    : await startOf(store, definition, id, stored)
  const lastTickMs = isRequested ? due.lastTickMs : tick.getTime()
  const row: ScheduleRow = { ...due, lastTickMs, requestedAtMs: null, run: { id, state: 'queued' } }
  return { row, nextAtMs: nextAtMsOf(row), start }
}

/**
 * Builds the run of a schedule that was set at run time, from its stored input. The schema is not applied
 * here, because the worker that runs the item does that. The `key` is computed again, because a deploy may
 * have changed that function.
 */
async function startOf(
  store: Store,
  definition: ResolvedDefinition,
  id: string,
  { input, input_check, context, work_key, subject }: StoredStart,
): Promise<NewItem> {
  const inputCheck = Number(input_check) as InputCheck
  const unchecked = {
    ...definition,
    options: { ...definition.options, schema: undefined, debounce: undefined },
  }
  try {
    return {
      ...(await prepareStart(store, unchecked, decodeResult(input), { id, hasContext: false })),
      context,
      inputCheck,
    }
  } catch {
    // A function of the definition, such as `key`, has thrown for the stored input. Start the run with the
    // stored key. If its code cannot use that input either, the run fails where operators see it.
    return { ...newItem(definition, id, input, { key: work_key ?? undefined, subject, context }), inputCheck }
  }
}

const ADVANCE = columns('name run_id last_tick_ms requested_at_ms next_at_ms')

async function writeAdvances(tx: Transaction, advances: readonly Advance[]): Promise<void> {
  if (advances.length === 0) return
  const { table, dialect } = tx.store
  const rows = advances.map(({ row, nextAtMs }) => [
    row.name,
    row.run?.id ?? null,
    row.lastTickMs,
    row.requestedAtMs,
    nextAtMs,
  ])
  const names = advances.map(({ row }) => row.name)
  await tx.execute(sql`
    update ${table('work_schedule')} as c
    set run_id = g.run_id,
      last_tick_ms = g.last_tick_ms,
      requested_at_ms = g.requested_at_ms,
      next_at_ms = g.next_at_ms
    from ${dialect.rowsAs('g', ADVANCE, rows)}
    where c.name = g.name
      and ${dialect.isOneOf(sql`c.name`, 'text', names)}`)
}
