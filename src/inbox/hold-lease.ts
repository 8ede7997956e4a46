import { HoldfastError } from '../core/errors.ts'
import type { HeldLease } from '../lease/index.ts'
import { sql, type Transaction } from '../store/index.ts'

/**
 * Prevents a takeover until COMMIT. Compares the owner too, because epochs recur if the store goes back in time.
 * @throws STALE_EPOCH
 */
export async function holdLease(tx: Transaction, { scope, name, epoch, owner }: HeldLease): Promise<void> {
  const [row] = await tx.query<{ epoch: string; owner: string }>(
    sql`select epoch, owner from ${tx.store.table('lease')} where scope = ${scope} and name = ${name}${tx.store.dialect.forKeyShare}`,
  )
  const current = row && BigInt(row.epoch)
  if (current === epoch && row?.owner === owner) return
  throw new HoldfastError('STALE_EPOCH', {
    subject: `lease "${name}" of "${scope}"`,
    presented: epoch,
    current,
  })
}
