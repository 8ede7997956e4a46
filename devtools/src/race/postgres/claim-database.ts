/** Allows one search at a time per database, because `setup` changes rows that another search would read. */

import { setTimeout as delay } from 'node:timers/promises'
import { HoldfastError } from 'holdfast/internal'
import { realNow } from '../scheduler/real-time.ts'
import type { RawClient } from './intercept-pg.ts'

/** The interval between attempts to lock the database. */
const POLL_MS = 50

/**
 * Acquires an advisory lock that excludes other searches from this database until `control` is closed.
 *
 * @throws RACE_BUSY if the lock is not free within `waitMs`
 */
export async function claimDatabase(race: string, control: RawClient, waitMs: number): Promise<void> {
  for (const began = realNow(); ;) {
    const { rows } = await control.query(
      "select pg_catalog.pg_try_advisory_lock(pg_catalog.hashtext('holdfast race')) as free, " +
        'pg_catalog.current_database() as name',
    )
    if (rows[0].free === true) return
    if (realNow() - began > waitMs)
      throw new HoldfastError('RACE_BUSY', {
        reason:
          `race "${race}" was not searched: another process has been running a search on the database "${rows[0].name}" for ` +
          `longer than ${waitMs} ms; run such test files one after the other, or give each file its own database`,
      })
    await delay(POLL_MS)
  }
}
