/**
 * Under an old snapshot, the indexes of due sagas and unread events begin with dead rows. Polls then start at a
 * floor: the earliest work that the previous poll has seen, and at the latest shortly before that poll.
 *
 * The floor is only a hint in memory. A late commit, a restore or a jump of the clock can put work below it, so
 * each sweep of the loader reads from the beginning. Without an old snapshot, every poll does.
 */
import { type Sql, sql } from '../../../store/sql/sql.ts'

/** A transaction that commits within this time after its write is found without a sweep. */
const MARGIN_MS = 2_000

/** PostgreSQL: 1 if a session has kept its snapshot while many transactions have passed, otherwise null. */
export const HAS_OLD_SNAPSHOT =
  sql.raw(`(select 1 from pg_stat_activity where coalesce(datname = current_database(), true)
  and greatest(age(backend_xmin), age(backend_xid)) >= 10000 limit 1)`)

export function dueFrom(floorMs: number | undefined): Sql {
  return floorMs ? sql` and poll_at_ms >= ${floorMs}` : sql``
}

/** The number of an event is at least its time in microseconds. */
export function sentFrom(floorMs: number): Sql {
  return floorMs ? sql` and number >= ${floorMs * 1_000}` : sql``
}

export class DueFloor {
  hasOldSnapshot = false
  /** The floor of the current poll and its claim, on the store's clock. 0 means none. */
  ms = 0
  #nextMs = 0

  /** Call it after this process has made a saga due at that time, or at an unknown one. */
  lower(toMs = 0): void {
    this.#nextMs = Math.max(0, Math.min(this.#nextMs, Math.floor(toMs)))
  }

  /** Runs a poll. Calls of `lower` during the poll count for the next one. */
  async poll<T extends { nowMs: number; earliestMs: number }>(
    read: (floorMs: number) => Promise<T>,
  ): Promise<T> {
    this.ms = this.hasOldSnapshot ? this.#nextMs : 0
    this.#nextMs = Infinity
    let found: T | undefined
    try {
      found = await read(this.ms)
      return found
    } finally {
      this.lower(found && Math.min(found.earliestMs, found.nowMs - MARGIN_MS))
    }
  }
}
