import { sql } from '../../store/sql/sql.ts'
import type { Store } from '../../store/store.ts'
import { readLeases } from './renew.ts'

/** The stored state of a lease. */
export interface LeaseInfo {
  readonly scope: string
  readonly name: string
  /** The owner, or the last owner of an expired lease. */
  readonly owner: string
  readonly epoch: bigint
  readonly running: boolean
  /** The time until the lease expires, on the store's clock. It is 0 for an expired or released lease. */
  readonly leftMs: number
}

/** Returns up to 1,000 leases, sorted by scope and name. Omit `scope` for all scopes. */
export async function listLeases(
  store: Store,
  { scope, urgent }: { readonly scope?: string; readonly urgent?: boolean } = {},
): Promise<LeaseInfo[]> {
  const rows = await store.transaction(
    (tx) => readLeases(tx, scope === undefined ? sql`1 = 1` : sql`scope = ${scope}`, 1_000),
    { readOnly: true, isolation: 'read-committed', urgent },
  )
  return rows.map(({ scope, name, owner, epoch, left_ms }) => {
    const leftMs = Math.max(0, Number(left_ms))
    return { scope, name, owner, epoch: BigInt(epoch), running: leftMs > 0, leftMs }
  })
}
