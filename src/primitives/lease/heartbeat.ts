/**
 * A process renews all of its leases that have the same `ttlMs` by updating a single row of `heartbeat`. The
 * first renewal of a lease attaches it to that row. The lease then lasts as long as the heartbeat, and its
 * own row stays unchanged.
 *
 * Invariants:
 * - An attached lease is taken over only after its heartbeat was deleted. The deletion and a renewal both lock
 *   the row, so a renewal that commits late cannot overlap a takeover.
 * - A heartbeat id is inserted only once, so the leases of a deleted heartbeat can never become valid again.
 * - A process switches to a new heartbeat whenever one of its `KeptLeases` loops ends, so that any leases
 *   which that loop failed to release expire.
 */
import { type Sql, sql } from '../../store/sql/sql.ts'
import type { Store, TransactionOptions } from '../../store/store.ts'

/** The clauses that find a heartbeat. Each renewal raises `beat`, so the index has the live row at its end. */
export function fromHeartbeat({ table }: Store, id: Sql): Sql {
  return sql`from ${table('heartbeat')} as h where h.id = ${id} order by h.beat desc limit 1`
}

/** The expiry time of the lease in the current row, on the store's clock. */
export function leaseEnd(
  store: Store,
  ofHeartbeat = sql`(select h.until_ms ${fromHeartbeat(store, sql`heartbeat`)})`,
): Sql {
  return sql`(
    case
      when until_ms > 0 and heartbeat is not null
      then ${store.dialect.greatest}(until_ms, coalesce(${ofHeartbeat}, 0))
      else until_ms
    end
  )`
}

/** An SQL condition that is true if the lease in the current row has not expired. */
export function isLeased(store: Store): Sql {
  return sql`${leaseEnd(store)} > ${store.dialect.nowMs}`
}

/** Selects heartbeats for a change. Skips locked rows, so that a paused process cannot block the caller. */
export function unlockedHeartbeats({ table, dialect }: Store, where: Sql): Sql {
  return sql`(id, beat) in (
    select id, beat
    from ${table('heartbeat')}
    where ${where}
    ${dialect.forUpdate({ skipLocked: dialect.skipLocked })}
  )`
}

type Limits = Pick<TransactionOptions, 'timeoutMs' | 'urgent' | 'signal'>

/** Deletes the heartbeats that have expired, which lets other processes acquire their leases. */
export async function deleteExpiredHeartbeats(store: Store, limits: Limits): Promise<void> {
  const expired = unlockedHeartbeats(store, sql`until_ms <= ${store.dialect.nowMs}`)
  const deleted = await store.autocommit<{ id: string; until_ms: unknown }>(
    sql`delete from ${store.table('heartbeat')} where ${expired} returning id, until_ms`,
    limits,
  )
  for (const { id, until_ms } of deleted) await recordEnd(store, id, Number(until_ms), limits)
}

/**
 * Stores when the leases of an expired heartbeat ended. Their own rows have not changed since their first
 * renewal, so diagnostics would otherwise report that time.
 */
function recordEnd(store: Store, heartbeat: string, atMs: number, limits: Limits): Promise<number> {
  const { table, dialect } = store
  return store.autocommitExecute(
    sql`
      update ${table('lease')}
      set vacated_at_ms = ${atMs}
      where (scope, name) in (
        select scope, name
        from ${table('lease')}
        where heartbeat = ${heartbeat}
          and until_ms > 0
        ${dialect.forUpdate({ skipLocked: dialect.skipLocked })}
      )`,
    limits,
  )
}
