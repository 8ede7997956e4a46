/**
 * Reads a page of records to send to a peer, and merges a page received from one. Both sides of an exchange
 * use these functions.
 */

import { isHoldfastError } from '../../core/errors/errors.ts'
import { readOnPrimary } from '../../store/on-primary.ts'
import { replanned } from '../../store/sql/planner.ts'
import { type Sql, sql } from '../../store/sql/sql.ts'
import type { Store } from '../../store/store.ts'
import type { ReplicaId } from '../crdt/index.ts'
import { findDeleted, readPrunedPast, TRUSTED_MS } from './late-arrivals/pruned-deletions.ts'
import { checkStamps, type IncomingState, type MergeSettings, mergePage } from './merge-incoming.ts'
import { decodeState } from './message.ts'
import { PAGE_BYTES_MAX, PAGE_BYTES_MIN, PEER_MESSAGE_BYTES_MAX, type SentState } from './peer-link.ts'
import { type KeyedRow, loadRecords, parseRow, rowBytes } from './record-rows.ts'
import { type RecordId, recordState } from './record-state.ts'
import { type Bucket, listByBucket } from './sums/buckets.ts'
import { commaList } from './sums/comma-list.ts'

/** Limits the records per page, because the peer merges a page in one transaction. */
const PAGE_RECORDS_MAX = 500
/** The maximum size of one record in a page. It leaves room in the message for the page's other records. */
const RECORD_BYTES_MAX = PEER_MESSAGE_BYTES_MAX - 4 * PAGE_BYTES_MAX

interface PageRequest {
  /** Each bucket, with the digests of the records that the peer has. */
  readonly buckets: readonly (readonly [Bucket, readonly number[]])[]
  /** The key hash at which the previous page ended, within the first bucket. */
  readonly after?: number | undefined
  readonly maxBytes: number
}

/**
 * Returns the next records that `peer` lacks. The fields are those of the response to `states`
 * (peer-link.ts).
 */
export async function readPage(store: Store, peer: ReplicaId, request: PageRequest) {
  const { keyHashes, ...page } = await planPage(store, request)
  return { ...page, states: await readStates(store, peer, keyHashes) }
}

/** Returns the records that have changed since `peer` last had all records, or none if they exceed a small page. */
export async function readRecent(store: Store, peer: ReplicaId): Promise<SentState[]> {
  const rows = await store.read<{ key_hash: unknown; size: unknown }>(
    replanned(sql`
      select key_hash, ${sentBytes(store)} as size
      from ${store.table('replica_record')}
      where changed_at_ms >= (
        select has_ours_at_ms
        from ${store.table('replica_member')}
        where replica = ${peer}
      )
      order by changed_at_ms
      limit ${PAGE_RECORDS_MAX + 1}`),
  )
  const bytes = rows.reduce((sum, { size }) => sum + Number(size), 0)
  if (rows.length === 0 || rows.length > PAGE_RECORDS_MAX || bytes > PAGE_BYTES_MIN) return []
  const keyHashes = rows.map((row) => Number(row.key_hash))
  return readStates(store, peer, keyHashes)
}

interface ReceivedPage {
  readonly accepted: readonly IncomingState[]
  readonly merged: number
  readonly refused: number
  /** The refused records that may have been deleted (see pruned-deletions.ts). */
  readonly unclear: readonly RecordId[]
  /** True if the page shows that the sender lacks pruned deletions, or may lack them. */
  readonly isOutdated: boolean
}

/**
 * Merges the records of a page. A malformed record, one with a stamp from the future, and one that may have been
 * deleted are logged and rejected.
 */
export async function receivePage(
  settings: MergeSettings & { readonly store: Store },
  { peer, states, signal }: { peer: ReplicaId; states: readonly SentState[]; signal?: AbortSignal },
): Promise<ReceivedPage> {
  const { store, options } = settings
  const decoded: IncomingState[] = []
  const refusals: { collection: string; key: string; error: unknown }[] = []
  for (const [collection, key, json, wasPulled] of states) {
    try {
      const incoming = {
        record: { collection, key },
        state: decodeState(json),
        isPulledDeletion: wasPulled === 1,
      }
      checkStamps(options, incoming, store.clock.now())
      decoded.push(incoming)
    } catch (error) {
      if (!isHoldfastError(error)) throw error
      refusals.push({ collection, key, error })
    }
  }
  if (refusals.length > 0)
    options.log.warn('could not merge a record of a peer', { peer, records: refusals.length, ...refusals[0] })
  const isTrusted = states[0]?.[4] === undefined
  const { accepted, unclear } = isTrusted
    ? { accepted: decoded, unclear: [] }
    : await judge(settings, decoded)
  return {
    accepted,
    merged: await mergePage(settings, store, accepted, signal),
    refused: refusals.length + unclear.length,
    unclear,
    isOutdated: unclear.length > 0 || accepted.some(({ deleted }) => deleted?.length),
  }
}

/** Compares the records of a peer that has not caught up recently with what this store has pruned. */
async function judge(
  { store, options }: MergeSettings & { readonly store: Store },
  page: readonly IncomingState[],
): Promise<{ accepted: readonly IncomingState[]; unclear: RecordId[] }> {
  const past = await readPrunedPast(store, options.id)
  if (past === undefined) return { accepted: page, unclear: [] }
  const stored = await loadRecords(
    store,
    page.map(({ record }) => record),
  )
  const [accepted, unclear]: [IncomingState[], RecordId[]] = [[], []]
  for (const [i, incoming] of page.entries()) {
    const merge = options.collections.get(incoming.record.collection)?.merge
    const deleted = findDeleted(past, { ours: stored[i] ?? recordState.empty, theirs: incoming.state, merge })
    if (deleted === 'unclear') unclear.push(incoming.record)
    else accepted.push({ ...incoming, deleted })
  }
  return { accepted, unclear }
}

/** Chooses the records of one page by their sizes, before any value is loaded. */
async function planPage(store: Store, { buckets, after = -1, maxBytes }: PageRequest) {
  const keyHashes: number[] = []
  let bytes = 0
  let oversized = 0
  // It is not known in advance how many buckets fill a page: one may be enough, or all 256 may not be. Start
  // with one, and double the number with each statement.
  for (let first = 0; first < buckets.length; first = 2 * first + 1) {
    const found = await readSizes(store, buckets.slice(first, 2 * first + 1), first === 0 ? after : -1)
    for (const { place, keyHash, size } of found) {
      if (size > RECORD_BYTES_MAX) oversized++
      else {
        keyHashes.push(keyHash)
        bytes += size
      }
      if (bytes >= maxBytes || keyHashes.length + oversized === PAGE_RECORDS_MAX)
        return { keyHashes, oversized, answered: first + place, after: keyHash }
    }
  }
  return { keyHashes, oversized, answered: buckets.length }
}

/** Returns the first records of each bucket that the peer lacks, in the order of the buckets and the key hashes. */
async function readSizes(store: Store, buckets: PageRequest['buckets'], after: number) {
  const known = buckets.flatMap(([, digests]) => digests)
  const lists = await listByBucket(
    store,
    buckets.map(([bucket]) => bucket),
    (records) => sql`select ${commaList(store, sql`key_hash || ':' || size`)} from (
      select key_hash, ${sentBytes(store)} as size from ${records}
        and not (${store.dialect.isOneOf(sql`digest`, 'bigint', known)})
      order by key_hash limit ${PAGE_RECORDS_MAX}) as lacking`,
    after,
  )
  return lists.flatMap((list, place) =>
    list
      .map((entry) => entry.split(':').map(Number) as [number, number])
      .sort(([a], [b]) => a - b)
      .map(([keyHash, size]) => ({ place, keyHash, size })),
  )
}

function sentBytes(store: Store): Sql {
  return sql`${rowBytes(store)} + length(collection) + length(record_key)`
}

/** Selects by hash, so that a page cannot end between two records whose keys have the same hash. */
async function readStates(store: Store, peer: ReplicaId, keyHashes: readonly number[]): Promise<SentState[]> {
  const { table, dialect } = store
  const pulledAtMs = sql`(
    select has_ours_at_ms
    from ${table('replica_member')}
    where replica = ${peer}
      and has_ours_at_ms <= ${dialect.nowMs}
  )`
  const rows = await readOnPrimary<KeyedRow & { was_pulled: unknown; pulled_ms: unknown }>(
    store,
    replanned(sql`
      select
        collection, record_key, vector, siblings,
        case when dead = 1 and changed_at_ms < ${pulledAtMs} then 1 else 0 end as was_pulled,
        ${dialect.nowMs} - (select pulled_at_ms from ${table('replica_member')} where replica = ${peer}) as pulled_ms
      from ${table('replica_record')}
      where ${dialect.isOneOf(sql`key_hash`, 'bigint', keyHashes)}`),
  )
  return rows.map((row): SentState => {
    const fields = [row.collection, row.record_key, parseRow(row), Number(row.was_pulled)] as const
    const pulledAgoMs = Number(row.pulled_ms ?? Number.MAX_SAFE_INTEGER)
    return pulledAgoMs > TRUSTED_MS ? [...fields, pulledAgoMs] : [...fields]
  })
}
