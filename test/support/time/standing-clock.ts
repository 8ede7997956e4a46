import { onTestFinished, vi } from 'vitest'
import type { Clock } from '../../../src/core/time/clock.ts'
import { postgresDialect } from '../../../src/store/postgres/postgres-dialect.ts'
import { sql } from '../../../src/store/sql/sql.ts'
import { sqliteDialect } from '../../../src/store/sqlite/sqlite-dialect.ts'
import { manualClock } from '../manual-clock.ts'

const TICK_MS = 10

/**
 * Returns one clock for a test and its stores, which stands still while the test's process does. It advances by at most two
 * ticks at a time, and the stores' statements take their time from it. Other processes keep the real clock.
 */
export function standingClock(): Clock {
  const clock = manualClock({ nowMs: Date.now() })
  let tickedAtMs = performance.now()
  let timer = setTimeout(tick, TICK_MS)
  let isRunning = true
  async function tick(): Promise<void> {
    const passedMs = Math.min(performance.now() - tickedAtMs, 2 * TICK_MS)
    tickedAtMs = performance.now()
    await clock.advance(passedMs)
    if (isRunning) timer = setTimeout(tick, TICK_MS)
  }
  const spies = [postgresDialect, sqliteDialect].map((dialect) =>
    vi
      .spyOn(dialect, 'nowMs', 'get')
      .mockImplementation(() => sql`cast(${Math.floor(clock.now())} as bigint)`),
  )
  onTestFinished(() => {
    isRunning = false
    clearTimeout(timer)
    for (const spy of spies) spy.mockRestore()
  })
  return clock
}
