/** Each runner has one lease. A held item names that lease in `holder` and `held_epoch`. */
import { isLeased } from '../../primitives/lease/heartbeat.ts'
import { type Sql, sql } from '../../store/sql/sql.ts'
import type { Store } from '../../store/store.ts'
import { inIndex } from './conditions.ts'

/**
 * The scope of the runners' leases. The cleanup deletes ended leases whose scope ends with `/members`, so
 * those of former runners do not pile up.
 */
export const RUNNERS = 'work-runners/members'

/**
 * An item becomes stuck if its runner crashes this many times in a row while the item makes no progress. The journal of such a
 * saga is not loaded, because it may be the cause.
 */
export const CRASHES_MAX = 6

export interface Holder {
  readonly owner: string
  readonly leaseEpoch: bigint
}

/** Returns the SQL after FROM that selects a runner's lease. */
export function leaseOf({ table }: Store, owner: string | Sql): Sql {
  return sql`${table('lease')} as l where l.scope = ${RUNNERS} and l.name = ${owner}`
}

/**
 * Returns a condition that is true until the runner's lease is revoked. It locks the lease's row, so no
 * revocation can happen before the statement's transaction ends.
 */
export function isCurrent(store: Store, { owner, leaseEpoch }: Holder): Sql {
  return sql`exists (
    select 1
    from ${leaseOf(store, owner)} and l.epoch = ${leaseEpoch}
    ${store.dialect.forKeyShare}
  )`
}

/**
 * Selects from the items that are marked as held. They are in two indexes, so the query has two parts: the
 * running items, and the held items in any other phase. `where` can use the alias `s`.
 */
export function selectHeldWork({ table }: Store, columns: Sql, where: Sql): Sql {
  const select = sql`select ${columns} from ${table('work')} as s where ${where}`
  return sql`${select} and state = 'running' union all ${select} and ${inIndex('held')}`
}

/**
 * Returns the SQL after FROM that selects the live runners, as `r`. Continue it with a condition on `r.name`.
 */
export function liveRunnersFrom(store: Store): Sql {
  return sql`
    ${store.table('work_runner')} as r
    where exists (select 1 from ${leaseOf(store, sql`r.owner`)} and ${isLeased(store)})`
}
