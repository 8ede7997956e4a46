import * as v from 'valibot'
import { checkArguments } from '../../core/validation/arguments.ts'
import { abortSignal, durationMs, resolveOptions, storedName } from '../../core/validation/option-schemas.ts'
import { isStore } from '../../store/arguments.ts'
import { type Sql, sql } from '../../store/sql/sql.ts'
import type { Store, Transaction } from '../../store/store.ts'
import { leaseTtlMs } from './acquire.ts'
import { type GrantedRow, type Lease, toLease } from './lease.ts'
import { OWNER_LABEL_MAX, ownerInProcess } from './owner.ts'

const RenewOptions = v.object({
  scope: storedName(),
  /** The label that was passed to `acquireLease`. */
  owner: storedName(OWNER_LABEL_MAX),
  ttlMs: leaseTtlMs,
  /** The time limit of the call. Default: a third of `ttlMs`, which leaves time for a second attempt. */
  timeoutMs: v.optional(durationMs()),
  signal: v.optional(abortSignal),
})
export type RenewOptions = v.InferInput<typeof RenewOptions>

/**
 * Renews all leases of this owner in the scope and returns them.
 *
 * If a lease is missing from the result, you have lost it. An expired lease is never renewed, even if it is
 * still free. The call does not wait for your open transactions.
 */
export async function renewLeases(store: Store, options: RenewOptions): Promise<Lease[]> {
  checkArguments('renewLeases', isStore(store))
  const given = resolveOptions('renewLeases', RenewOptions, options)
  const { scope, timeoutMs = given.ttlMs / 3, signal } = given
  const [owner, ttlMs] = [ownerInProcess(given.owner), Math.floor(given.ttlMs)]
  return store.transaction(
    async (tx) => {
      const sentAtMs = store.clock.monotonic()
      await renewOwned(tx, { scopes: [scope], owner, ttlMs })
      const readAtMs = store.clock.monotonic()
      const rows = await readLeases(tx, sql`scope = ${scope} and owner = ${owner}`)
      return rows
        .filter((row) => Number(row.left_ms) > 0)
        .map((row) => toLease(row, { ttlMs, sentAtMs, readAtMs }))
    },
    { isolation: 'read-committed', timeoutMs, urgent: true, ...(signal && { signal }) },
  )
}

/** Renews all leases that `owner` still holds in these scopes. Returns their number. */
export function renewOwned(
  tx: Transaction,
  { scopes, owner, ttlMs }: { scopes: readonly string[]; owner: string; ttlMs: number },
): Promise<number> {
  const { store } = tx
  const { nowMs } = store.dialect
  return tx.execute(
    sql`update ${store.table('lease')} set until_ms = ${nowMs} + ${ttlMs}, ttl_ms = ${ttlMs}
      where ${store.dialect.isOneOf(sql.ident('scope'), 'text', scopes)} and owner = ${owner} and until_ms > ${nowMs}`,
  )
}

export interface LeaseRow extends GrantedRow {
  readonly ttl_ms: string | number | bigint
}

/** Returns the matching leases, sorted by scope and name. `left_ms` of an expired lease is 0 or less. */
export function readLeases(tx: Transaction, where: Sql, limit = 10_000): Promise<LeaseRow[]> {
  const { store } = tx
  return tx.query<LeaseRow>(
    sql`select scope, name, owner, epoch, ttl_ms, until_ms - ${store.dialect.nowMs} as left_ms from ${store.table('lease')}
      where ${where} order by scope, name limit ${limit}`,
  )
}
