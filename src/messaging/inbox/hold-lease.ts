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
  const [held] = await holdLeases(tx, lease.scope, [lease])
  if (held instanceof HoldfastError) throw held
  return held as LeaseEpoch
}

/** Like `holdLease`, for several leases of one scope. In place of a stale lease, it returns the error. */
export async function holdLeases(
  tx: Transaction,
  scope: string,
  leases: readonly LeaseEpoch[],
): Promise<(LeaseEpoch | HoldfastError)[]> {
  const { dialect } = tx.store
  const names = leases.map(({ name }) => name)
  const rows = await tx.query<{ name: string; epoch: string; owner: string; run: number }>(sql`
    select name, epoch, owner, ${dialect.serverRun} as run
    from ${tx.store.table('lease')}
    where scope = ${scope}
      and ${dialect.isOneOf(sql.ident('name'), 'text', names)}
    order by name
    ${dialect.forKeyShare}`)
  return leases.map((lease) => {
    const { name, epoch } = lease
    const row = rows.find((one) => one.name === name)
    const current = row && BigInt(row.epoch)
    const serverRun = Number(row?.run)
    if (row && current === epoch && row.owner === lease.owner && serverRun === (lease.serverRun ?? serverRun))
      return { scope, name, epoch, owner: row.owner, serverRun }
    return staleEpoch(lease, current)
  })
}

export function staleEpoch({ scope, name, epoch }: LeaseEpoch, current?: bigint): HoldfastError {
  return new HoldfastError('STALE_EPOCH', {
    subject: `lease "${name}" of "${scope}"`,
    presented: epoch,
    current,
  })
}
