/**
 * Reads whose answer must come from the primary, because a stale answer could lose or double an effect.
 *
 * A proxy may send reads to a standby that lacks the latest commits. These reads therefore contain a DELETE that
 * matches no row. A proxy that parses statements then chooses the primary, and if another one chooses a standby,
 * the read fails with STORE_UNAVAILABLE. The DELETE needs no further round trip, and no transaction id.
 *
 * It does need permission to write, so reads that only inform an operator must not use this file.
 */
import { type Sql, sql } from './sql/sql.ts'
import type { Store, Transaction } from './store.ts'

export type Reader = Pick<Transaction, 'store' | 'query'>

/** Like `store.read`. `select` must not begin with WITH. */
export function readOnPrimary<R extends object>(store: Store, select: Sql): Promise<R[]> {
  return store.read<R>(onPrimary(store, select))
}

/** Returns a reader that protects each statement of `reader` in the same way. */
export function primaryReader(reader: Reader): Reader {
  const { store } = reader
  return { store, query: (select) => reader.query(onPrimary(store, select as Sql)) }
}

/**
 * Deletes from the receipts, because that is the only table without a trigger on Citus (see citus-sql.ts). Without
 * RETURNING, `returnsRows` would tell a library's adapter to discard the result.
 */
function onPrimary({ dialect, table }: Store, select: Sql): Sql {
  if (!dialect.writableCte) return select
  return sql`with on_primary as (delete from ${table('two_phase_receipt')} where false returning 1) ${select}`
}
