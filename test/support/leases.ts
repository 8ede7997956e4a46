/** A short lease expires by accident on a busy machine. So tests use long leases, and end them explicitly. */
import { type AnyHoldfast, INTERNALS } from '../../src/api/internals.ts'
import { isLeased } from '../../src/primitives/lease/heartbeat.ts'
import { PAUSED } from '../../src/primitives/lease/pause.ts'
import { sql } from '../../src/store/sql/sql.ts'
import type { Store } from '../../src/store/store.ts'
import { LONG_WAIT_MS } from './time/limits.ts'

/** Outlasts any stall. A lease that is granted just after `endLeases` still expires before `until` gives up. */
export const LONG_TTL_MS = LONG_WAIT_MS / 4

/**
 * Makes the leases in a database expire now. `owner` and `scope` select leases by the start of these names.
 * A holder that is still alive notices at its next poll, because its own clock has not moved.
 */
export async function endLeases(on: Store | AnyHoldfast, { owner = '', scope = '' } = {}): Promise<void> {
  const store = INTERNALS in on ? on[INTERNALS].store : on
  // An `until_ms` of 0 would mean that the holder has released the lease.
  await store.execute(
    sql`update ${store.table('lease')} set until_ms = ${store.dialect.nowMs} - 1, heartbeat = null
      where ${isLeased(store)} and scope <> ${PAUSED} and owner like ${`${owner}%`} and scope like ${`${scope}%`}`,
  )
}
