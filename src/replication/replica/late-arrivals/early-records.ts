/**
 * A member with newer code can send records of a collection that this process has not declared. They are stored and
 * marked, so that their events and conflicts follow when a process declares the collection.
 */
import { replanned } from '../../../store/sql/planner.ts'
import { sql } from '../../../store/sql/sql.ts'
import type { Store, Transaction } from '../../../store/store.ts'
import { afterChange, type ChangeSettings } from '../after-change.ts'
import { settle } from '../policy.ts'
import { type KeyedRow, parseRow, setEarly } from '../record-rows.ts'
import { recordState } from '../record-state.ts'

const BATCH_RECORDS = 100

/** Does for each marked record of a declared collection what its arrival would have done. */
export async function announceEarlyRecords(
  replica: ChangeSettings & { readonly store: Store },
  signal: AbortSignal,
): Promise<void> {
  const { store, options } = replica
  const isWaiting = sql`is_early = 1 and ${store.dialect.isOneOf(sql`collection`, 'text', [...options.collections.keys()])}`
  const [found] = await store.read(
    replanned(sql`select 1 as found from ${store.table('replica_record')} where ${isWaiting} limit 1`),
  )

  /** Skips rows that a writer has locked, because waiting for one while holding others could deadlock. */
  async function announceBatch(tx: Transaction): Promise<number> {
    const rows = await tx.query<KeyedRow>(
      replanned(sql`
        select collection, record_key, vector, siblings
        from ${store.table('replica_record')}
        where ${isWaiting}
        limit ${BATCH_RECORDS}
        ${store.dialect.forUpdate({ skipLocked: true })}`),
    )
    for (const row of rows) {
      const record = { collection: row.collection, key: row.record_key }
      const concurrent = recordState.decode(parseRow(row))
      const after = settle(concurrent, options.collections.get(row.collection)?.merge)
      await setEarly(tx, record, false)
      await afterChange(replica, tx, { record, before: undefined, concurrent, after })
    }
    return rows.length
  }

  for (let hasMore = found !== undefined; hasMore;)
    hasMore = (await store.transaction(announceBatch, { signal })) === BATCH_RECORDS
}
