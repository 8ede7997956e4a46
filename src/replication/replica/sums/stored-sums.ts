/**
 * Maintains the stored checksums: one over all records, and one for each bucket with two or three hex digits.
 *
 * A trigger appends each change of a digest to `replica_change`, in the writer's transaction. Writers
 * therefore never contend for a checksum row. Before checksums are read, the pending changes are added to
 * `replica_sum`, which is called *folding*.
 *
 * Invariant: in every snapshot, the sums and the unfolded changes add up to the records. A backup is a
 * snapshot, so equal sums prove equal records even after a restore. If the row of the total is missing, the
 * invariant does not apply, and the next reader computes all sums from the records.
 */
import type { Sweep } from '../../../primitives/worker/expiry.ts'
import { readOnPrimary } from '../../../store/on-primary.ts'
import { replanned } from '../../../store/sql/planner.ts'
import { type Sql, sql } from '../../../store/sql/sql.ts'
import type { Store, Transaction } from '../../../store/store.ts'
import { LEAF_SHIFT, SUM_MASK } from './bits.ts'
import { commaList } from './comma-list.ts'

export const STORED_DIGITS = 3

const FOLD_LOCK = 7165063410257823n
const FOLD_ROWS_MAX = 20_000
/**
 * The `bucket` value of the checksum over all records. A bucket is stored as a 1 followed by its hex digits,
 * and the root bucket has no digits.
 */
const TOTAL = 1
const MASK = sql.raw(String(SUM_MASK))

/** Returns the sums in the order of `buckets`. They cover every write that had committed before the call. */
export async function readStoredSums(
  store: Store,
  buckets: readonly string[],
): Promise<{ records: number; sum: number }[]> {
  const numbers = buckets.map((bucket) => Number.parseInt(`1${bucket}`, 16))
  // Aggregate the sums into one text, because drivers are much slower at converting thousands of rows.
  const select = sql`
    select ${commaList(store, sql`bucket || ',' || records || ',' || digests`)} as list
    from ${store.table('replica_sum')}
    where ${store.dialect.isOneOf(sql`bucket`, 'bigint', [TOTAL, ...numbers])}`
  let mustFold =
    (await readOnPrimary(store, sql`select 1 from ${store.table('replica_change')} limit 1`)).length > 0
  for (;;) {
    while (mustFold) mustFold = await fold(store)
    const [row] = await readOnPrimary<{ list: string | null }>(store, select)
    const values: number[] = JSON.parse(`[${row?.list ?? ''}]`)
    const found = new Map<number, { records: number; sum: number }>()
    for (let at = 0; at < values.length; at += 3)
      found.set(values[at] as number, { records: values[at + 1] as number, sum: values[at + 2] as number })
    if (found.has(TOTAL)) return numbers.map((number) => found.get(number) ?? { records: 0, sum: 0 })
    mustFold = true
  }
}

/**
 * Folds pending changes during the periodic cleanup, so that `replica_change` stays small even if no exchange
 * reads the checksums.
 */
export const changeSweep: Sweep = { candidates: (store) => store.table('replica_change'), sweep: fold }

/** Adds one batch of rows from `replica_change` to the stored checksums. Returns true if more may be left. */
function fold(store: Store, signal?: AbortSignal): Promise<boolean> {
  const { table, dialect } = store
  return store.transaction(
    async (tx) => {
      // Without the lock, a reader could miss the rows that another reader is moving into `replica_sum`.
      if (dialect.lockIds !== undefined) await tx.query(dialect.lockIds([FOLD_LOCK]))
      const [state] = await tx.query<{ has_total: unknown }>(sql`select ${hasTotal(store)} as has_total`)
      if (state?.has_total === null) {
        await tx.execute(sql`delete from ${table('replica_sum')}`)
        await moveChanges(
          tx,
          sql`true`,
          () => sql`(${recordsAsChanges(store)} union all select 0, 0, 0) as changes`,
        )
        return false
      }
      const rows = sql`from ${table('replica_change')} limit ${FOLD_ROWS_MAX}`
      const isInBatch =
        dialect.name === 'postgres'
          ? sql`ctid = any(array(select ctid ${rows}))`
          : sql`rowid in (select rowid ${rows})`
      return (await moveChanges(tx, isInBatch, (deleted) => deleted)) === FOLD_ROWS_MAX
    },
    { isolation: 'read-committed', signal },
  )
}

/** Deletes changes and adds `source` to the sums, both in one snapshot. Returns the number of deleted rows. */
async function moveChanges(tx: Transaction, where: Sql, source: (deleted: Sql) => Sql): Promise<number> {
  const { table, dialect } = tx.store
  const selected = sql`from ${table('replica_change')} where ${where}`
  const add = (deleted: Sql) => sql`
    insert into ${table('replica_sum')} as stored (bucket, records, digests) ${sumsOf(source(deleted))}
    on conflict (bucket) do update
    set records = stored.records + excluded.records, digests = (stored.digests + excluded.digests) & ${MASK}`
  if (dialect.name === 'sqlite') {
    await tx.execute(add(sql`(select * ${selected})`))
    return tx.execute(sql`delete ${selected}`)
  }
  // PostgreSQL deletes and adds in one statement, so that both see the same changes.
  const [row] = await tx.query<{ count: unknown }>(
    replanned(sql`
      with deleted as (
        delete ${selected}
        returning *
      ),
      added as (${add(sql`deleted`)})
      select count(*)
      from deleted`),
  )
  return Number(row?.count)
}

/** Returns the number of stored sums that disagree with the records. It reads the whole index of hashes. */
export async function countWrongSums(tx: Transaction): Promise<number> {
  const { store } = tx
  const folded = sql`(
    ${recordsAsChanges(store)}
    union all
    select leaf, -records, -digest
    from ${store.table('replica_change')}
  ) as changes`
  const [row] = await tx.query<{ count: unknown }>(sql`
    select count(*) as count
    from (
      select 1
      from (
        ${sumsOf(folded)}
        union all
        select bucket, -records, -digests
        from ${store.table('replica_sum')}
      ) as sides
      group by bucket
      having sum(records) <> 0
        or sum(digests) <> 0
    ) as wrong
    where ${hasTotal(store)} is not null`)
  return Number(row?.count)
}

/**
 * Aggregates rows shaped like those of `replica_change` into checksums at three levels: three-digit buckets,
 * two-digit buckets and the total.
 */
function sumsOf(changes: Sql): Sql {
  const sum = (column: Sql) => sql`cast(sum(${column}) % (${MASK} + 1) as bigint) & ${MASK}`
  return sql`
    select (leaf + 4096) >> shift as bucket, sum(records) as records, ${sum(sql`digests`)} as digests
    from (
      select leaf, sum(records) as records, ${sum(sql`digest`)} as digests
      from ${changes}
      group by leaf
    ) as leaves
    cross join (select 0 as shift union all select 4 union all select 12) as levels
    group by 1`
}

function recordsAsChanges({ table }: Store): Sql {
  return sql`
    select key_hash >> ${sql.raw(String(LEAF_SHIFT))} as leaf, 1 as records, digest & ${MASK} as digest
    from ${table('replica_record')}`
}

function hasTotal({ table }: Store): Sql {
  return sql`(select 1 from ${table('replica_sum')} where bucket = ${TOTAL})`
}
