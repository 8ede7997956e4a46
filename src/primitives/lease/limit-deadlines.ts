import { sql } from '../../store/sql/sql.ts'
import type { Transaction } from '../../store/store.ts'
import { unlockedHeartbeats } from './heartbeat.ts'

/**
 * Limits the remaining time of each lease to its `ttl_ms`. This is needed if the store's clock was set back.
 * For example, setting it back by an hour would extend the lease of a killed holder by an hour.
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
  const ahead = unlockedHeartbeats(tx.store, sql`until_ms > ${dialect.nowMs} + ttl_ms`)
  await tx.execute(
    sql`update ${tx.store.table('heartbeat')} set until_ms = ${dialect.nowMs} + ttl_ms where ${ahead}`,
  )
  await tx.execute(sql`
    update ${table}
    set until_ms = ${dialect.nowMs} + ttl_ms
    where scope = ${scope}
      and name in (
        select name
        from ${table}
        where scope = ${scope}
          and ${dialect.isOneOf(sql.ident('name'), 'text', names)}
          and until_ms > ${dialect.nowMs} + ttl_ms
        ${dialect.forUpdate({ skipLocked: dialect.skipLocked })}
      )`)
}
