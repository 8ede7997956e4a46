import { sql } from '../store/sql.ts'
import type { Store } from '../store/store.ts'
import type { LeaseRef } from './lease.ts'

/**
 * Releases a lease whose next epoch must be above `seen`. Returns false, without a change, if `owner` does not hold the
 * lease under this epoch.
 *
 * Needed if the store of the leases went back in time, but a store that checks their epochs did not. It has seen epochs
 * that now come again, and would refuse the true holder until as many takeovers have passed.
 */
export async function raiseEpoch(
  store: Store,
  { scope, name, owner, epoch }: LeaseRef & { readonly owner: string },
  seen: bigint,
  bounds: { readonly timeoutMs?: number; readonly signal?: AbortSignal } = {},
): Promise<boolean> {
  const changed = await store.transaction(
    (tx) =>
      tx.execute(
        sql`update ${store.table('lease')} set epoch = ${seen}, until_ms = 0
          where scope = ${scope} and name = ${name} and owner = ${owner} and epoch = ${epoch} and epoch <= ${seen}
            and until_ms > ${store.dialect.nowMs}`,
      ),
    { isolation: 'read-committed', urgent: true, ...bounds },
  )
  return changed === 1
}
