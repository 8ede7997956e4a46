import { printAge } from '../../core/text/print-age.ts'
import { sql } from '../../store/sql/sql.ts'
import type { Store } from '../../store/store.ts'
import { type DoctorFinding, ok, warning } from './finding.ts'

interface ClockDifference {
  /** The store's clock minus this machine's. */
  readonly differenceMs: number
  /** The maximum measurement error: half of the fastest round trip. */
  readonly errorMs: number
}

const SAMPLES = 5
const TOLERATED_MS = 1_000

/** Reads the store's time several times, and keeps the sample with the shortest round trip. */
export async function measureClock(store: Store): Promise<ClockDifference> {
  let best: ClockDifference | undefined
  for (let i = 0; i < SAMPLES; i++) {
    const sample = await store.transaction(
      async (tx) => {
        await tx.query('select 1') // excludes connecting and BEGIN from the measurement
        const startMs = store.clock.now()
        const startedAt = store.clock.monotonic()
        const [row] = await tx.query<{ now_ms: number | string }>(
          sql`select ${store.dialect.nowMs} as now_ms`,
        )
        const errorMs = (store.clock.monotonic() - startedAt) / 2
        return { differenceMs: Number(row?.now_ms) - (startMs + errorMs), errorMs }
      },
      { readOnly: true },
    )
    if (best === undefined || sample.errorMs < best.errorMs) best = sample
  }
  return best as ClockDifference
}

export function judgeClock({ differenceMs, errorMs }: ClockDifference): DoctorFinding {
  const size = Math.abs(differenceMs)
  const found =
    `the store's clock is ${printAge(size)} ${differenceMs < 0 ? 'behind' : 'ahead of'} ` +
    `this machine's (±${printAge(errorMs)})`
  if (size - errorMs <= TOLERATED_MS) return ok('clock', found)
  return warning(
    'clock',
    found,
    "ages and delays will look wrong, although leases use only the store's clock and stay correct: synchronize both clocks (NTP)",
  )
}
