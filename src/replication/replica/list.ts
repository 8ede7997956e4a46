import * as v from 'valibot'
import { count, storedName } from '../../core/validation/option-schemas.ts'
import { replanned } from '../../store/sql/planner.ts'
import { sql } from '../../store/sql/sql.ts'
import type { Store, Transaction } from '../../store/store.ts'
import type { Collection } from './collection.ts'
import { contextOf, encodeContext } from './context.ts'
import { recordExists } from './policy.ts'
import { type FoundRecord, guardValue } from './read.ts'
import { loadRecords, readRows, rowBytes } from './record-rows.ts'
import { readValue } from './values.ts'

const keyOrEmpty = v.union(
  [v.literal(''), storedName()],
  'must be a string of at most 200 characters, without NUL or unpaired surrogates',
)

export const ListRecordsOptions = v.object({
  /** Lists only the keys that start with this text. No character is a wildcard. Default: all keys. */
  prefix: v.optional(keyOrEmpty, ''),
  /** Lists only the keys after this key. Pass the `next` of the previous page. Default: from the start. */
  after: v.optional(keyOrEmpty, ''),
  /** The maximum number of records in the page, up to 1,000. A page also ends at 4 MiB. Default 100. */
  limit: v.optional(count(1, 1_000), 100),
})
export type ListRecordsOptions = v.InferInput<typeof ListRecordsOptions>

export interface ListedRecord<T = unknown> extends FoundRecord<T> {
  readonly key: string
  /** The error that `get` throws, if this member cannot read the record. The record then has no values. */
  readonly error?: unknown
}

export interface RecordPage<T = unknown> {
  readonly records: readonly ListedRecord<T>[]
  /**
   * Pass this as `after` to get the next page. It is undefined on the last page. A short page is not
   * necessarily the last.
   */
  readonly next: string | undefined
}

const PAGE_BYTES = 4_194_304

export async function listRecords(
  on: Store | Transaction,
  collection: Collection,
  options: v.InferOutput<typeof ListRecordsOptions>,
): Promise<RecordPage> {
  const { keys, next } = await readKeys(on, collection.name, options)
  const ids = keys.map((key) => ({ collection: collection.name, key }))
  const states = await loadRecords(on, ids)
  const records: ListedRecord[] = []
  for (const [i, id] of ids.entries()) {
    const state = states[i]
    if (state === undefined || !recordExists(state, collection.merge)) continue
    const reading = await readValue(collection, state).catch((error: unknown) => ({
      exists: true,
      value: undefined,
      values: [],
      versions: [],
      error,
    }))
    const context = encodeContext(id, contextOf(state))
    records.push(guardValue(collection, { key: id.key, ...reading, context }))
  }
  return { records, next }
}

async function readKeys(
  on: Store | Transaction,
  collection: string,
  { prefix, after, limit }: v.InferOutput<typeof ListRecordsOptions>,
): Promise<{ keys: string[]; next: string | undefined }> {
  const store = 'store' in on ? on.store : on
  // Use only the higher of the two lower bounds. Given both, SQLite might scan from the lower one for every
  // page.
  const isPastPrefix = Buffer.compare(Buffer.from(after), Buffer.from(prefix)) >= 0
  const start = isPastPrefix ? sql`record_key > ${after}` : sql`record_key >= ${prefix}`
  const rows = await readRows<{ record_key: string; bytes: unknown }>(
    on,
    replanned(sql`
      select record_key, ${rowBytes(store)} as bytes
      from ${store.table('replica_record')}
      where collection = ${collection}
        and ${start}
        and record_key <= ${prefix + LAST_KEY}
        and dead = 0
      order by record_key
      limit ${limit + 1}`),
  )
  const keys: string[] = []
  let bytes = 0
  for (const row of rows) {
    if (keys.length === limit || bytes >= PAGE_BYTES) return { keys, next: keys.at(-1) }
    keys.push(row.record_key)
    bytes += Number(row.bytes)
  }
  return { keys, next: undefined }
}

/** No key sorts after this text. */
const LAST_KEY = '\u{10ffff}'.repeat(200)
