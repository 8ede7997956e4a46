import { sql } from '../store/sql.ts'
import type { Transaction } from '../store/transaction.ts'

/**
 * Shortens any of these leases whose remaining time exceeds its `ttl_ms`. Such a lease was written while the
 * store's clock was ahead. If its holder were killed, the lease would not expire until the clock had caught
 * up.
 *
 * A shortened lease still lasts a full `ttl_ms` from now, so it cannot expire while its holder relies on it.
 * Locked rows are left for the next call, so that a paused holder cannot block the caller.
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
