/** Computes the ticks of a cron expression. */
import { Cron } from 'croner'
import { type Check, show } from '../../core/validation/arguments.ts'

/** Checks that the expression and the time zone can be read, and have a tick in the future. */
export function isCron(cron: string, timezone: string | undefined): Check {
  if (typeof cron !== 'string') return `the cron expression must be a string, not ${show(cron)}`
  if (timezone !== undefined && !isTimezone(timezone))
    return `cannot read the timezone ${show(timezone)}; pass a name such as "Europe/Berlin"`
  const problem = problemOf(cron, timezone)
  return problem === undefined || `cannot read the cron expression ${show(cron)}: ${problem}`
}

function problemOf(cron: string, timezone: string | undefined): string | undefined {
  // The cron library reads a text with a colon as a date, and would accept it as a schedule with one tick.
  if (cron.includes(':')) return 'it must not contain a colon'
  // AWS puts the minutes first and the year last, so its daily "0 12 * * ? *" would run every hour.
  const fields = cron.trim().split(/\s+/)
  if (fields.length === 6 && fields[4] === '?')
    return 'with six fields, the first is the seconds, and the month cannot be "?"'
  try {
    return nextTick(cron, timezone, new Date()) === null ? 'it has no tick in the future' : undefined
  } catch (error) {
    return (error as Error).message.replace(/^Cron\w+: /, '')
  }
}

function isTimezone(timezone: string): boolean {
  try {
    return nextTick('* * * * *', timezone, new Date()) !== null
  } catch {
    return false
  }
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
      new Cron(cron, { ...DIALECT, timezone: timezone ?? 'UTC' }).nextRun(after)?.getTime() ?? null,
    )
  }
  const atMs = computed.get(key) ?? null
  return atMs === null ? null : new Date(atMs)
}

/**
 * As in Debian's cron, a list or a range names fixed times, which run once on the day of a clock change.
 * `sloppyRanges` accepts `5/15`, as BullMQ, pg-boss and Kubernetes do.
 */
const DIALECT = { paused: true, fixedTimeRule: 'no-wildcard', sloppyRanges: true } as const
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
