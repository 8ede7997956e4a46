/**
 * While an old snapshot is open, PostgreSQL keeps every deleted row of the outbox. Reads therefore start
 * above a *floor*: a sequence number at or below which a partition has no rows, and never will.
 *
 * A transaction locks the table before it gets a sequence number. To find a safe floor, we record the latest
 * number (`drawn`) and the transactions that hold the lock (`writers`). Once they have all ended, no row can
 * appear at or below that number, and it becomes `settled`. A floor rises to `settled`, but stays below the
 * partition's first row.
 *
 * The floors are stored, so a failover or a restore rolls them back together with the rows. They are treated
 * as 0 if the server has restarted or changed, if the table was copied, or if the sequence was set back. No
 * clock or transaction id is compared. Each change raises `version`, so that the index has the live row at
 * its end. The migrations have the functions that do this, and
 * docs/design/stored-data.md has the reasons.
 */

import { type Sql, sql } from '../../store/sql/sql.ts'
import type { Store, Transaction } from '../../store/store.ts'

/**
 * How often the outbox is read without a floor, to find rows that were reinserted manually. This also happens
 * at startup.
 */
export const FULL_CHECK_MS = 600_000

/** PostgreSQL: returns the condition that a row of `outbox` lies above the floor of its partition. */
export function isAboveFloor({ table }: Store, outbox: string, partition: Sql): Sql {
  return sql`sequence > (select ${table('outbox_floors')}(${outbox}::text))[${partition} + 1]`
}

/** Returns true if the floors have reached the latest assigned sequence number. */
export async function raiseFloors(
  store: Store,
  outbox: string,
  isFull: boolean,
  signal: AbortSignal,
): Promise<boolean> {
  if (store.dialect.name !== 'postgres') return true
  const raise = sql`
    select ${store.table('outbox_raise_floors')}(${outbox}::text, ${isFull}::boolean) as is_done`
  return (await store.autocommit(raise, { signal }))[0]?.is_done === true
}

/**
 * Resets the floors of the outbox. Call it first in a transaction that inserts rows with old sequence
 * numbers.
 */
export async function dropFloors(tx: Transaction): Promise<void> {
  if (tx.store.dialect.name !== 'postgres') return
  await tx.execute(sql`lock table ${tx.store.table('outbox_floor')} in exclusive mode`)
  await tx.execute(sql`delete from ${tx.store.table('outbox_floor')}`)
}
