import { sql } from '../../store/sql/sql.ts'
import type { Store, Transaction } from '../../store/store.ts'
import type { LeaseRef } from './lease.ts'

/**
 * Releases the lease, so that another owner can acquire it immediately. Returns false if the lease has a
 * different owner or epoch by now. Returns true otherwise, even if the lease had expired.
 *
 * The row keeps its epoch. Transactions that are open under the lease may still commit; the next holder waits
 * for them.
 */
export async function releaseLease(
  store: Store,
  lease: LeaseRef & { readonly owner: string },
  bounds: { readonly timeoutMs?: number; readonly signal?: AbortSignal } = {},
): Promise<boolean> {
  const changed = await store.transaction(
    (tx) =>
      tx.execute(
        // Store 0 instead of the current time, so that setting the clock back cannot revive the lease.
        sql`update ${store.table('lease')} set until_ms = 0
          where scope = ${lease.scope} and name = ${lease.name} and owner = ${lease.owner} and epoch = ${lease.epoch}`,
      ),
    { isolation: 'read-committed', urgent: true, ...bounds },
  )
  return changed === 1
}

/** Releases all leases of `owner` in these scopes. Returns their number. */
export function releaseOwned(
  tx: Transaction,
  { scopes, owner }: { scopes: readonly string[]; owner: string },
): Promise<number> {
  const { store } = tx
  return tx.execute(
    sql`update ${store.table('lease')} set until_ms = 0
      where ${store.dialect.isOneOf(sql.ident('scope'), 'text', scopes)} and owner = ${owner} and until_ms > 0`,
  )
}
