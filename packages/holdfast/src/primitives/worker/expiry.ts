/** Deletes rows whose stored lifetime has ended. No option of the deleting process has any effect on that. */
import { replanned } from '../../store/sql/replanned.ts'
import { type Sql, sql } from '../../store/sql/sql.ts'
import type { Store, Transaction } from '../../store/store.ts'

/** The maximum number of rows that one transaction deletes. */
export const EXPIRY_BATCH = 1_000

/** Describes the expired rows of a table. One index must serve `where` and `order`, so that no other row is read. */
export interface Expiry {
  readonly table: string
  /** The columns of the primary key. */
  readonly key: string
  where(nowMs: Sql, store: Store): Sql
  readonly order: string
  /** Replaces the DELETE, and returns the number of rows. `rows` is the text after FROM, with the alias `expired`. */
  remove?(tx: Transaction, rows: Sql): Promise<number>
  /** Replaces the whole batch if `where` finds only candidates. Returns true if more rows are left. */
  sweep?(store: Store, signal: AbortSignal | undefined): Promise<boolean>
}

/** Deletes one batch of each kind, and returns true if a batch was full. Needs one read if nothing has expired. */
export async function deleteExpired(
  store: Store,
  expiries: readonly Expiry[],
  signal?: AbortSignal,
): Promise<boolean> {
  const { dialect } = store
  // The subquery reads the clock once, so that the index can be used. `+ 0` removes the affinity of a cast, with
  // which SQLite would scan the index of an expression.
  const expired = ({ table, where, order }: Expiry): Sql =>
    sql`${store.table(table)} as expired where ${where(sql`(select ${dialect.nowMs} + 0)`, store)} order by ${sql.raw(order)}`
  const probes = expiries.map(
    (expiry, i) => sql`(select 1 from ${expired(expiry)} limit 1) as ${sql.ident(`due${i}`)}`,
  )
  const [due] = await store.read(replanned(sql`select ${sql.join(probes)}`))
  let hasMore = false
  for (const expiry of expiries.filter((_, i) => due?.[`due${i}`] !== null)) {
    if (expiry.sweep !== undefined) {
      hasMore = (await expiry.sweep(store, signal)) || hasMore
      continue
    }
    // Processes that clean up concurrently skip each other's rows.
    const rows = sql`${expired(expiry)} limit ${EXPIRY_BATCH}${dialect.forUpdate({ skipLocked: true })}`
    const count = await store.transaction((tx) => expiry.remove?.(tx, rows) ?? deleteRows(tx, expiry, rows), {
      isolation: 'read-committed',
      signal,
    })
    hasMore ||= count === EXPIRY_BATCH
  }
  return hasMore
}

/** With a join on the key, PostgreSQL could scan the table. */
function deleteRows(tx: Transaction, { table, key }: Expiry, rows: Sql): Promise<number> {
  const isSelected =
    tx.store.dialect.name === 'postgres'
      ? sql`ctid = any(array(select ctid from ${rows}))`
      : sql`(${sql.raw(key)}) in (select ${sql.raw(key)} from ${rows})`
  return tx.execute(replanned(sql`delete from ${tx.store.table(table)} where ${isSelected}`))
}
