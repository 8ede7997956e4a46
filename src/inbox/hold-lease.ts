import { HoldfastError } from '../core/errors.ts'
import type { LeaseEpoch } from '../effects/index.ts'
import { sql, type Transaction } from '../store/index.ts'

/**
 * Prevents a takeover until COMMIT. Compares the owner too, because epochs recur if the store goes back in time. Returns the
 * lease bound to this run of the server, so that messages in memory cannot take effect on the next server.
 * @throws STALE_EPOCH
 */
export async function holdLease(tx: Transaction, lease: LeaseEpoch): Promise<LeaseEpoch> {
  const { scope, name, epoch } = lease
  const { dialect } = tx.store
  const [row] = await tx.query<{ epoch: string; owner: string; run: number }>(
    sql`select epoch, owner, ${dialect.serverRun} as run from ${tx.store.table('lease')} where scope = ${scope} and name = ${name}${dialect.forKeyShare}`,
  )
  const [current, serverRun] = [row && BigInt(row.epoch), Number(row?.run)]
  if (row && current === epoch && row.owner === lease.owner && serverRun === (lease.serverRun ?? serverRun))
    return { scope, name, epoch, owner: row.owner, serverRun }
  throw new HoldfastError('STALE_EPOCH', {
    subject: `lease "${name}" of "${scope}"`,
    presented: epoch,
    current,
  })
}
