import * as v from 'valibot'
import { checkArguments } from '../../core/validation/arguments.ts'
import { abortSignal, count, resolveOptions, storedName } from '../../core/validation/option-schemas.ts'
import { isStore } from '../../store/arguments.ts'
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

const ListOptions = v.object({
  scope: v.optional(storedName()),
  limit: v.optional(count(1, 1_000_000), 1_000),
  signal: v.optional(abortSignal),
})
export type ListLeasesOptions = v.InferInput<typeof ListOptions>

/** Returns up to `limit` leases (default 1,000), sorted by scope and name. Omit `scope` for all scopes. */
export async function listLeases(store: Store, options: ListLeasesOptions = {}): Promise<LeaseInfo[]> {
  checkArguments('listLeases', isStore(store))
  const { scope, limit, signal } = resolveOptions('listLeases', ListOptions, options)
  const rows = await store.transaction(
    (tx) => readLeases(tx, scope === undefined ? sql`1 = 1` : sql`scope = ${scope}`, limit),
    { readOnly: true, isolation: 'read-committed', ...(signal && { signal }) },
  )
  return rows.map(({ scope, name, owner, epoch, left_ms }) => {
    const leftMs = Math.max(0, Number(left_ms))
    return { scope, name, owner, epoch: BigInt(epoch), running: leftMs > 0, leftMs }
  })
}
