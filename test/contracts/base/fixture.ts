import type { Clock } from '../../../src/core/time/clock.ts'
import { acquireLease } from '../../../src/primitives/lease/acquire.ts'
import { leaseEnd } from '../../../src/primitives/lease/heartbeat.ts'
import type { Lease } from '../../../src/primitives/lease/lease.ts'
import { sql } from '../../../src/store/sql/sql.ts'
import type { Store } from '../../../src/store/store.ts'

export interface BaseUnderTest {
  readonly store: Store
  /** A second store on the same database, with separate connections. */
  readonly other: Store
  /** Opens another store on the same database, with this local clock. */
  withClock(clock: Clock): Store
  close(): Promise<void>
}

export function acquire(at: Store, owner: string, name = 'n', ttlMs = 60_000): Promise<Lease | undefined> {
  return acquireLease(at, { scope: 's', name, owner, ttlMs })
}

/** Moves the expiry of every lease as if `ms` had passed on the store's clock. */
export function passTime(store: Store, ms: number): Promise<number> {
  return store.execute(
    sql`update ${store.table('lease')} set until_ms = ${leaseEnd(store)} - ${ms}, heartbeat = null`,
  )
}
