import { Cron } from 'croner'
import { isPermanent } from '../../../core/errors/errors.ts'
import { CLOCK_TOLERANCE_MS } from '../../../core/time/clock-tolerance.ts'
import type { Life } from '../../../primitives/worker/background.ts'
import { sql } from '../../../store/sql/sql.ts'
import type { Store } from '../../../store/store.ts'
import type { AnySaga } from '../definition.ts'
import { startAlone } from '../start.ts'

/** A saga that starts on a schedule. Each scheduled time is called a tick. */
export interface Recurring {
  /** The schedule's name, which must be unique in the database. It is the prefix of the sagas' ids. */
  readonly name: string
  /** A cron expression with five or six fields, or a shortcut such as `@daily`. */
  readonly cron: string
  /** An IANA time zone, such as `Europe/Berlin`. Default: UTC. */
  readonly timezone?: string | undefined
  /** The saga receives the tick as its input. */
  readonly saga: AnySaga
}

export function canParse(cron: string, timezone: string | undefined): boolean {
  try {
    return nextTick(cron, timezone, new Date()) !== null
  } catch {
    return false
  }
}

/** Returns the first scheduled time after `after`, or null if none exists. */
export function nextTick(cron: string, timezone: string | undefined, after: Date): Date | null {
  return new Cron(cron, { timezone: timezone ?? 'UTC', paused: true }).nextRun(after)
}

/** Returns the latest scheduled time after `delayMs` and up to `nowMs`, or undefined if none exists. */
export function latestTick(
  { cron, timezone }: Pick<Recurring, 'cron' | 'timezone'>,
  delayMs: number,
  nowMs: number,
): Date | undefined {
  const next = (ms: number): Date | undefined => {
    const tick = nextTick(cron, timezone, new Date(ms))
    return tick !== null && tick.getTime() <= nowMs ? tick : undefined
  }
  let latest = next(delayMs)
  if (latest === undefined) return undefined
  // Search backwards from now, doubling the distance each time. Visiting every missed tick would be too slow,
  // because a long outage can span millions of them.
  for (let backMs = 1_000; nowMs - backMs > delayMs; backMs *= 2) {
    const recent = next(nowMs - backMs)
    if (recent === undefined) continue
    latest = recent
    break
  }
  for (let tick: Date | undefined = latest; tick !== undefined; tick = next(tick.getTime())) latest = tick
  return latest
}

/** The store's clock is read again at least this often. */
const POLL_MS = 600_000

/**
 * Starts a saga at each tick of the schedule, by the store's clock. If ticks were missed during an outage,
 * only the latest of them starts a saga. The saga's id contains the tick, so the saga starts only once even
 * if many processes run the schedule.
 */
export async function startRecurring(life: Life, store: Store, recurring: Recurring): Promise<void> {
  const { name, cron, timezone, saga } = recurring
  const { clock, stopping } = life
  const activity = life.activity(`start a saga for the schedule "${name}"`)
  while (!stopping.aborted) {
    let waitMs: number
    try {
      const { lastMs, nowMs } = await readLastTick(store, recurring)
      if (lastMs > nowMs + CLOCK_TOLERANCE_MS) {
        // Rewind to slightly before now, so that a tick that has just become due is not skipped.
        await rewindLastTick(store, name, { fromMs: lastMs, toMs: nowMs - CLOCK_TOLERANCE_MS })
        continue
      }
      const tick = latestTick(recurring, lastMs, nowMs)
      if (tick !== undefined) {
        const id = `${name}@${tick.toISOString()}`
        await startAlone(store, saga, tick, { id }).catch((error: unknown) => {
          // SAGA_ID_TAKEN is harmless here: another process has already started a saga for this tick,
          // perhaps with an older version of the schedule.
          if ((error as { code?: string }).code !== 'SAGA_ID_TAKEN') throw error
        })
        await writeLastTick(store, name, tick)
      }
      activity.succeeded()
      const next = nextTick(cron, timezone, tick ?? new Date(nowMs))
      if (next === null) return
      waitMs = Math.min(POLL_MS, Math.max(1, next.getTime() - nowMs))
    } catch (error) {
      if (stopping.aborted) return
      if (isPermanent(error)) throw error
      waitMs = activity.failed(error)
    }
    await clock.sleep(waitMs, stopping).catch(() => {})
  }
}

/**
 * Returns the schedule's last handled time. A new schedule begins at the current time. The expression is
 * stored for operators.
 */
async function readLastTick(
  store: Store,
  { name, cron, timezone = 'UTC' }: Recurring,
): Promise<{ lastMs: number; nowMs: number }> {
  const { dialect } = store
  const schedule = store.table('saga_schedule')
  const read = () =>
    store.read<{ last_ms: number; now_ms: number }>(
      sql`select last_tick_ms as last_ms, ${dialect.nowMs} as now_ms from ${schedule}
        where name = ${name} and cron = ${cron} and timezone = ${timezone}`,
    )
  let [row] = await read()
  while (row === undefined) {
    await store.execute(
      sql`insert into ${schedule} (name, last_tick_ms, cron, timezone) values (${name}, ${dialect.nowMs}, ${cron}, ${timezone})
        on conflict (name) do update set cron = excluded.cron, timezone = excluded.timezone`,
    )
    row = (await read())[0]
  }
  return { lastMs: Number(row.last_ms), nowMs: Number(row.now_ms) }
}

async function writeLastTick(store: Store, name: string, tick: Date): Promise<void> {
  const ms = tick.getTime()
  await store.execute(
    sql`update ${store.table('saga_schedule')} set last_tick_ms = ${ms} where name = ${name} and last_tick_ms < ${ms}`,
  )
}

/**
 * Moves `last_tick_ms` back after the clock was corrected. A value in the future would pause the schedule
 * until that time. Does nothing if another process has already changed the value.
 */
async function rewindLastTick(
  store: Store,
  name: string,
  { fromMs, toMs }: { readonly fromMs: number; readonly toMs: number },
): Promise<void> {
  await store.execute(
    sql`update ${store.table('saga_schedule')} set last_tick_ms = ${toMs} where name = ${name} and last_tick_ms = ${fromMs}`,
  )
}
