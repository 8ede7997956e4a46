import { checkArguments } from '../../core/validation/arguments.ts'
import { replanned } from '../../store/sql/replanned.ts'
import { sql } from '../../store/sql/sql.ts'
import type { Store } from '../../store/store.ts'
import { type BucketSum, boundsOf, childrenOf, readSums, topBuckets, totalOf } from './buckets.ts'
import { readStoreNow, recordPeerTime } from './members.ts'
import { mergeIncoming } from './merge-incoming.ts'
import { decodeState } from './message.ts'
import {
  decodeQuestion,
  PAGE_BYTES_MAX,
  PEER_MESSAGE_BYTES_MAX,
  type PeerAnswer,
  type PeerRequest,
  pack,
  unpack,
} from './peer-link.ts'
import { type KeyedRow, parseRow, rowBytes } from './record-rows.ts'
import type { LocalReplica } from './replica.ts'

/** The peer merges a page in one transaction. */
const PAGE_RECORDS_MAX = 500
/** Leaves room for the rest of the page, and for its keys. */
const RECORD_BYTES_MAX = PEER_MESSAGE_BYTES_MAX - 4 * PAGE_BYTES_MAX

type Question<Kind> = Extract<PeerRequest, { ask: Kind }>

/**
 * Handles one request of a peer (see peer-link.ts). The request and the response are JSON values.
 * @throws PAYLOAD_INVALID if the request is malformed
 * @throws CONFIG_INVALID unless the sender is another member of the same set
 */
export async function servePeer(replica: LocalReplica, json: unknown): Promise<object> {
  const { id, set, members } = replica.options
  const question = await decodeQuestion(json)
  const { from } = question
  checkArguments(
    'replica.answer',
    (question.set === set && from !== id) ||
      `replica "${id}" of set "${set}" received a request from replica "${from}" of set "${question.set}"; peers must have the same set and different ids`,
    members.includes(from) || `"${from}" is not a member; add it to the option members of replica "${id}"`,
  )
  await replica.claimStore()
  return { replica: id, ...(await answer(replica, question)) }
}

async function answer(replica: LocalReplica, question: PeerRequest): Promise<PeerAnswer<PeerRequest['ask']>> {
  const { store } = replica
  switch (question.ask) {
    case 'sums':
      return compareTotals(store, question)
    case 'split':
      return { sums: packSums(await readSums(store, question.buckets.flatMap(childrenOf))) }
    case 'states': {
      const { keyHashes, ...page } = await planPage(store, question)
      return { ...page, states: await readStates(store, question.from, keyHashes) }
    }
    case 'pulled':
      await recordPeerTime(store, { replica: question.from, instant: 'has_ours_at_ms', atMs: question.atMs })
      return {}
    case 'merge': {
      const [collection, key, state] = question.record
      const incoming = {
        record: { collection, key },
        state: decodeState(state),
        sent: { atMs: question.atMs },
      }
      const { kind } = await store.transaction((tx) => mergeIncoming(replica, tx, incoming))
      return { isStored: kind !== 'too-old' }
    }
  }
}

async function compareTotals(store: Store, { from, total }: Question<'sums'>): Promise<PeerAnswer<'sums'>> {
  await recordPeerTime(store, { replica: from, instant: 'heard_at_ms' })
  // The clock is read first, so that the checksums cover every write that was committed before `atMs`.
  const atMs = await readStoreNow(store)
  const sums = await readSums(store, topBuckets())
  if (totalOf(sums) !== total) return { atMs, sums: packSums(sums) }
  await recordPeerTime(store, { replica: from, instant: 'has_ours_at_ms', atMs })
  return { atMs, sums: null }
}

function packSums(sums: readonly BucketSum[]): string {
  return pack(
    'sums',
    sums.map(({ sum }) => sum),
  )
}

/** Chooses the records of one page by their sizes, before any value is loaded. */
async function planPage(store: Store, { buckets, after = -1, maxBytes }: Question<'states'>) {
  const keyHashes: number[] = []
  let bytes = 0
  let oversized = 0
  for (const [answered, [bucket, digests]] of buckets.entries()) {
    const [low, high] = boundsOf(bucket)
    const rows = await store.read<{ key_hash: unknown; bytes: unknown }>(
      replanned(sql`select key_hash, ${rowBytes(store)} as bytes from ${store.table('replica_record')}
        where key_hash between ${answered === 0 ? Math.max(low, after + 1) : low} and ${high}
          and not (${store.dialect.isOneOf(sql`digest`, 'bigint', unpack('digests', digests))})
        order by key_hash limit ${PAGE_RECORDS_MAX - keyHashes.length - oversized}`),
    )
    for (const row of rows) {
      if (Number(row.bytes) > RECORD_BYTES_MAX) oversized++
      else {
        keyHashes.push(Number(row.key_hash))
        bytes += Number(row.bytes)
      }
      if (bytes >= maxBytes || keyHashes.length + oversized === PAGE_RECORDS_MAX)
        return { keyHashes, oversized, answered, after: Number(row.key_hash) }
    }
  }
  return { keyHashes, oversized, answered: buckets.length }
}

/** Selects by hash, so that a page cannot end between two records whose keys have the same hash. */
async function readStates(
  store: Store,
  asker: string,
  keyHashes: readonly number[],
): Promise<PeerAnswer<'states'>['states']> {
  const { table, dialect } = store
  const pulledAtMs = sql`(select has_ours_at_ms from ${table('replica_member')}
    where replica = ${asker} and has_ours_at_ms <= ${dialect.nowMs})`
  const rows = await store.read<KeyedRow & { was_pulled: unknown }>(
    replanned(sql`select collection, record_key, vector, siblings,
        case when dead = 1 and changed_at_ms < ${pulledAtMs} then 1 else 0 end as was_pulled
      from ${table('replica_record')} where ${dialect.isOneOf(sql`key_hash`, 'bigint', keyHashes)}`),
  )
  return rows.map((row) => [row.collection, row.record_key, parseRow(row), Number(row.was_pulled)])
}
