import { throwIfAborted } from '../../core/time/abort.ts'
import { sql } from '../../store/sql/sql.ts'
import type { Store, Transaction } from '../../store/store.ts'

export interface PruneOptions {
  readonly scope: string
  /**
   * Deletes idempotency records above this age, measured on the store's clock. A duplicate is no longer
   * detected after its idempotency record was deleted.
   */
  readonly olderThanMs: number
  /** The number of rows per transaction. Default 1,000. */
  readonly limit?: number
  /** The maximum number of transactions per call. Default 1,000. */
  readonly maxBatches?: number
  readonly signal?: AbortSignal
}

/**
 * Deletes old idempotency records in batches, one transaction per batch. Returns the number of deleted rows.
 */
export async function pruneIdempotencyRecords(store: Store, options: PruneOptions): Promise<number> {
  const { limit = 1_000, maxBatches = 1_000, signal } = options
  let removed = 0
  for (let batch = 1; batch <= maxBatches; batch++) {
    throwIfAborted(signal)
    const { seen, deleted } = await store.transaction((tx) => pruneBatch(tx, options, limit), {
      isolation: 'read-committed',
      ...(signal && { signal }),
    })
    removed += deleted
    if (seen < limit) break
  }
  return removed
}

/** Deletes one batch. Selects the ids first, because some databases forbid LIMIT in a DELETE's subquery. */
async function pruneBatch(
  tx: Transaction,
  { scope, olderThanMs }: PruneOptions,
  limit: number,
): Promise<{ seen: number; deleted: number }> {
  const { dialect } = tx.store
  const table = tx.store.table('idempotency_record')
  // The subquery reads the clock once, so that the index can be used.
  const old = sql`scope = ${scope} and recorded_at_ms < (select ${dialect.nowMs} - ${Math.floor(olderThanMs)})`
  const rows = await tx.query<{ id: string }>(sql`select id from ${table} where ${old} limit ${limit}`)
  if (rows.length === 0) return { seen: 0, deleted: 0 }
  const ids = [...new Set(rows.map((row) => row.id))].sort()
  const deleted = await tx.execute(
    sql`delete from ${table} where ${old} and ${dialect.isOneOf(sql.ident('id'), 'text', ids)}`,
  )
  return { seen: rows.length, deleted }
}
