import { HoldfastError } from '../../core/errors/errors.ts'
import type { LeaseEpoch } from '../../primitives/idempotency/record.ts'
import { sql } from '../../store/sql/sql.ts'
import type { Transaction } from '../../store/store.ts'

/**
 * Checks the lease and keeps other processes from acquiring it until COMMIT. The check includes the owner,
 * because epochs can repeat after a restore or a failover.
 *
 * The returned lease is valid only until the database server restarts or fails over. Messages that were read
 * from the old server therefore cannot take effect on the new server.
 * @throws STALE_EPOCH
 */
export async function holdLease(tx: Transaction, lease: LeaseEpoch): Promise<LeaseEpoch> {
  const { scope, name, epoch } = lease
  const { dialect } = tx.store
  const [row] = await tx.query<{ epoch: string; owner: string; run: number }>(sql`
    select epoch, owner, ${dialect.serverRun} as run
    from ${tx.store.table('lease')}
    where scope = ${scope}
      and name = ${name}
    ${dialect.forKeyShare}`)
  const current = row && BigInt(row.epoch)
  const serverRun = Number(row?.run)
  if (row && current === epoch && row.owner === lease.owner && serverRun === (lease.serverRun ?? serverRun))
    return { scope, name, epoch, owner: row.owner, serverRun }
  throw staleEpoch(lease, current)
}

export function staleEpoch({ scope, name, epoch }: LeaseEpoch, current?: bigint): HoldfastError {
  return new HoldfastError('STALE_EPOCH', {
    subject: `lease "${name}" of "${scope}"`,
    presented: epoch,
    current,
  })
}
