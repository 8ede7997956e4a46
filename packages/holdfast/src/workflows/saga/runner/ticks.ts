/** Computes the ticks of a cron expression. */
import { Cron } from 'croner'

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
