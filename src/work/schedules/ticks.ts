/** Computes the ticks of a cron expression. */
import { Cron } from 'croner'
import { type Check, show } from '../../core/validation/arguments.ts'

/** Checks that the expression and the time zone can be read, and have a tick in the future. */
export function isCron(cron: string, timezone: string | undefined): Check {
  try {
    // The cron library reads a text with a colon as a date, and would accept it as a schedule with one tick.
    if (!cron.includes(':') && nextTick(cron, timezone, new Date()) !== null) return true
  } catch {
    // The problem is reported below.
  }
  return `cannot read the cron expression ${show(cron)}${timezone === undefined ? '' : ` or the timezone ${show(timezone)}`}`
}

/** Returns the first scheduled time after `after`, or null if none exists. */
export function nextTick(cron: string, timezone: string | undefined, after: Date): Date | null {
  // Cache the result, because many schedules share an expression, and evaluating it in a time zone costs more
  // than a statement. Ticks are whole seconds, so the key needs only the second of `after`.
  const key = `${cron}\n${timezone}\n${Math.floor(after.getTime() / 1_000)}`
  if (!computed.has(key)) {
    if (computed.size >= COMPUTED_MAX) computed.clear()
    computed.set(
      key,
      new Cron(cron, { timezone: timezone ?? 'UTC', paused: true }).nextRun(after)?.getTime() ?? null,
    )
  }
  const atMs = computed.get(key) ?? null
  return atMs === null ? null : new Date(atMs)
}

const COMPUTED_MAX = 1_000
const computed = new Map<string, number | null>()

/** Returns the latest scheduled time after `afterMs` and up to `nowMs`, or undefined if none exists. */
export function latestTick(
  { cron, timezone }: { readonly cron: string; readonly timezone?: string | undefined },
  afterMs: number,
  nowMs: number,
): Date | undefined {
  const next = (ms: number): Date | undefined => {
    const tick = nextTick(cron, timezone, new Date(ms))
    return tick !== null && tick.getTime() <= nowMs ? tick : undefined
  }
  let latest = next(afterMs)
  if (latest === undefined) return undefined
  // Search backwards from now, doubling the distance each time. Visiting every missed tick would be too slow,
  // because a long outage can span millions of them.
  for (let backMs = 1_000; nowMs - backMs > afterMs; backMs *= 2) {
    const recent = next(nowMs - backMs)
    if (recent === undefined) continue
    latest = recent
    break
  }
  for (let tick: Date | undefined = latest; tick !== undefined; tick = next(tick.getTime())) latest = tick
  return latest
}
