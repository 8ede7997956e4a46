/**
 * The hash tree that exchanges compare. A *bucket* is a string of hex digits, and contains the records whose
 * `key_hash` starts with these digits. The checksums of the upper levels are stored (stored-sums.ts). Those of smaller
 * buckets are computed from one index.
 */

import { replanned } from '../../../store/sql/replanned.ts'
import { type Sql, sql } from '../../../store/sql/sql.ts'
import type { Store } from '../../../store/store.ts'
import { readStoredSums, STORED_DIGITS } from './stored-sums.ts'
import { SUM_MASK } from './tables.ts'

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
export function boundsOf(bucket: Bucket): [low: number, high: number] {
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
  const found = await aggregate(
    store,
    buckets,
    sql.raw(`count(*) || ',' || coalesce(sum(digest & ${SUM_MASK}), 0)`),
  )
  return buckets.map((bucket, i) => {
    const [records, sum] = found[i] as [string, string]
    return { bucket, records: Number(records), sum: Number(BigInt(sum) & SUM_MASK) }
  })
}

/** Returns the checksum of all records. */
export async function readTotal(store: Store): Promise<number> {
  return ((await readSums(store, ['']))[0] as BucketSum).sum
}

/** Returns the digests of the records in each bucket. With `among`, it omits all other digests. */
export async function readDigests(
  store: Store,
  buckets: readonly Bucket[],
  among?: readonly number[],
): Promise<number[][]> {
  const filter =
    among === undefined ? sql`` : sql` filter (where ${store.dialect.isOneOf(sql`digest`, 'bigint', among)})`
  const list =
    store.dialect.name === 'postgres' ? sql`string_agg(digest::text, ',')` : sql`group_concat(digest)`
  return (await aggregate(store, buckets, sql`${list}${filter}`)).map((digests) => digests.map(Number))
}

/** Computes a comma-separated list for each bucket. The subquery forces one range scan of the index each. */
async function aggregate(store: Store, buckets: readonly Bucket[], list: Sql): Promise<string[][]> {
  if (buckets.length === 0) return []
  const columns = [
    { name: 'place', type: 'integer' },
    { name: 'low', type: 'bigint' },
    { name: 'high', type: 'bigint' },
  ] as const
  const bounds = buckets.map((bucket, place) => [place, ...boundsOf(bucket)])
  const rows = await store.read<{ list: string | null }>(
    replanned(sql`select (
        select ${list} from ${store.table('replica_record')} where key_hash between bucket.low and bucket.high
      ) as list
      from ${store.dialect.rowsAs('bucket', columns, bounds)} order by bucket.place`),
  )
  return rows.map((row) => row.list?.split(',') ?? [])
}
