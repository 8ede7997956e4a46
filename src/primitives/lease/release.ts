import { replanned } from '../../store/sql/planner.ts'
import { sql } from '../../store/sql/sql.ts'
import type { Store, Transaction } from '../../store/store.ts'
import type { LeaseRef } from './lease.ts'

const LEASE = [
  { name: 'scope', type: 'text' },
  { name: 'name', type: 'text' },
  { name: 'owner', type: 'text' },
  { name: 'epoch', type: 'bigint' },
] as const

/**
 * Releases leases, so that another owner can acquire them immediately. Returns false if a lease has a
 * different owner or epoch by now. Returns true otherwise, even if a lease had expired.
 *
 * The row keeps its epoch. Transactions that are open under the lease may still commit; the next holder waits
 * for them.
 */
export async function releaseLeases(
  store: Store,
  leases: readonly (LeaseRef & { readonly owner: string })[],
  bounds: { readonly timeoutMs?: number; readonly signal?: AbortSignal } = {},
): Promise<boolean> {
  const rows = leases.map(({ scope, name, owner, epoch }) => [scope, name, owner, epoch])
  const changed = await store.transaction(
    (tx) =>
      tx.execute(
        // Store 0 instead of the current time, so that setting the clock back cannot revive the lease.
        replanned(sql`
          update ${store.table('lease')}
          set until_ms = 0, vacated_at_ms = ${store.dialect.nowMs}
          where (scope, name, owner, epoch) in (
            select *
            from ${store.dialect.rowsAs('given', LEASE, rows)}
          )`),
      ),
    { isolation: 'read-committed', urgent: true, ...bounds },
  )
  return changed === leases.length
}

/** Releases all leases of `owner` in these scopes. Returns their number. */
export function releaseOwned(
  tx: Transaction,
  { scopes, owner }: { scopes: readonly string[]; owner: string },
): Promise<number> {
  const { store } = tx
  return tx.execute(sql`
    update ${store.table('lease')}
    set until_ms = 0, vacated_at_ms = ${store.dialect.nowMs}
    where ${store.dialect.isOneOf(sql.ident('scope'), 'text', scopes)}
      and owner = ${owner}
      and until_ms > 0`)
}
