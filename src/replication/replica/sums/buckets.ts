/**
 * The hash tree that exchanges compare. A *bucket* is a string of hex digits, and contains the records whose
 * `key_hash` starts with these digits. The checksums of the upper levels are stored (stored-sums.ts). Those of smaller
 * buckets are computed from one index.
 */

import { readOnPrimary } from '../../../store/on-primary.ts'
import { replanned } from '../../../store/sql/planner.ts'
import { type Sql, sql } from '../../../store/sql/sql.ts'
import type { Store } from '../../../store/store.ts'
import { SUM_MASK } from './bits.ts'
import { commaList } from './comma-list.ts'
import { readStoredSums, STORED_DIGITS } from './stored-sums.ts'

export type Bucket = string

export const KEY_HASH_DIGITS = 12

export function childrenOf(bucket: Bucket): Bucket[] {
  return [...'0123456789abcdef'].map((digit) => bucket + digit)
}

/** Returns the 256 buckets with which an exchange starts. */
export function topBuckets(): Bucket[] {
  return childrenOf('').flatMap(childrenOf)
}

/** Returns the lowest and the highest key hash of a bucket. */
function boundsOf(bucket: Bucket): [low: number, high: number] {
  const filledWith = (digit: string) => Number.parseInt(bucket.padEnd(KEY_HASH_DIGITS, digit), 16)
  return [filledWith('0'), filledWith('f')]
}

export interface BucketSum {
  readonly bucket: Bucket
  readonly records: number
  /** The lowest 40 bits of the sum of the records' digests. */
  readonly sum: number
}

/** Returns the checksums in the order of `buckets`. */
export async function readSums(store: Store, buckets: readonly Bucket[]): Promise<BucketSum[]> {
  if (buckets.every(({ length }) => length <= STORED_DIGITS))
    return (await readStoredSums(store, buckets)).map((sum, i) => ({ bucket: buckets[i] as Bucket, ...sum }))
  const sums = sql.raw(`count(*) || ',' || coalesce(sum(digest & ${SUM_MASK}), 0)`)
  const found = await listByBucket(store, buckets, (records) => sql`select ${sums} from ${records}`)
  return buckets.map((bucket, i) => {
    const [records, sum] = found[i] as [string, string]
    return { bucket, records: Number(records), sum: Number(BigInt(sum) & SUM_MASK) }
  })
}

/** Returns the checksum of all records. */
export async function readTotal(store: Store): Promise<number> {
  return ((await readSums(store, ['']))[0] as BucketSum).sum
}

/** Returns the digests of the records in each bucket. */
export async function readDigests(store: Store, buckets: readonly Bucket[]): Promise<number[][]> {
  const select = (records: Sql) => sql`select ${commaList(store, sql`digest`)} from ${records}`
  return (await listByBucket(store, buckets, select)).map((digests) => digests.map(Number))
}

/**
 * Computes a comma-separated list for each bucket, from its records whose key hash exceeds `after`. `select`
 * receives the text after FROM. Using a subquery forces the planner to do one index range scan per bucket.
 */
export async function listByBucket(
  store: Store,
  buckets: readonly Bucket[],
  select: (records: Sql) => Sql,
  after = -1,
): Promise<string[][]> {
  if (buckets.length === 0) return []
  const columns = [
    { name: 'place', type: 'integer' },
    { name: 'low', type: 'bigint' },
    { name: 'high', type: 'bigint' },
  ] as const
  const bounds = buckets.map(boundsOf).map(([low, high], place) => [place, Math.max(low, after + 1), high])
  const records = sql`${store.table('replica_record')} where key_hash between bucket.low and bucket.high`
  const rows = await readOnPrimary<{ list: string | null }>(
    store,
    replanned(sql`
      select (${select(records)}) as list
      from ${store.dialect.rowsAs('bucket', columns, bounds)}
      order by bucket.place`),
  )
  return rows.map((row) => row.list?.split(',') ?? [])
}
