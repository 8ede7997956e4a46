import { sql } from '../store/sql.ts'
import type { Transaction } from '../store/transaction.ts'

/**
 * Shortens these leases if they have more time left than they were granted. Such a lease was written while
 * the store's clock was ahead, so a killed holder would keep it until the clock has caught up.
 *
 * Each lease keeps a full `ttl_ms` from now, which ends after its holder's own deadline. Locked rows are left
 * for the next call, so that a paused holder cannot block the caller.
 */
export async function limitDeadlines(
  tx: Transaction,
  scope: string,
  names: readonly string[],
): Promise<void> {
  const table = tx.store.table('lease')
  const { dialect } = tx.store
  await tx.execute(
    sql`update ${table} set until_ms = ${dialect.nowMs} + ttl_ms where scope = ${scope} and name in (
      select name from ${table} where scope = ${scope} and ${dialect.isOneOf(sql.ident('name'), 'text', names)}
        and until_ms > ${dialect.nowMs} + ttl_ms${dialect.forUpdate({ skipLocked: dialect.skipLocked })})`,
  )
}
