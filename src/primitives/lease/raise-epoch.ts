import { sql } from '../../store/sql/sql.ts'
import type { Store } from '../../store/store.ts'
import { isLeased } from './heartbeat.ts'
import type { LeaseRef } from './lease.ts'

/**
 * Releases a lease and raises its epoch to `seen`, so that the next holder gets a higher epoch. Returns false
 * and changes nothing if `owner` does not hold the lease under `epoch`, or if `seen` is implausible.
 *
 * This is needed after a restore or failover, when the store can issue old epochs again. Other databases
 * would reject those epochs as stale.
 */
export async function raiseEpoch(
  store: Store,
  { scope, name, owner, epoch }: LeaseRef & { readonly owner: string },
  seen: bigint,
  bounds: { readonly timeoutMs?: number; readonly signal?: AbortSignal } = {},
): Promise<boolean> {
  if (!isPlausibleEpoch(epoch, seen)) return false
  const changed = await store.transaction(
    (tx) =>
      tx.execute(sql`
        update ${store.table('lease')}
        set epoch = ${seen}, until_ms = 0
        where scope = ${scope}
          and name = ${name}
          and owner = ${owner}
          and epoch = ${epoch}
          and epoch <= ${seen}
          and ${isLeased(store)}`),
    { isolation: 'read-committed', urgent: true, ...bounds },
  )
  return changed === 1
}

/**
 * A restore cannot plausibly lose more epochs than this. Accepting an epoch near 2^63 would make the lease
 * overflow permanently.
 */
const LOST_EPOCHS_MAX = 1_000_000n

/** Checks an epoch that another service or a broker claims to have seen. */
export function isPlausibleEpoch(own: bigint, seen: bigint): boolean {
  return seen >= own && seen <= own + LOST_EPOCHS_MAX
}
