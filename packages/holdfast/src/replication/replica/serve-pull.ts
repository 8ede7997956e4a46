import { HoldfastError } from '../../core/errors/errors.ts'
import { sql } from '../../store/sql/sql.ts'
import type { Store } from '../../store/store.ts'
import { encodeVector } from '../crdt/index.ts'
import { readStoreNow, recordPeerTime } from './members.ts'
import { type BucketSums, decodeQuestion } from './peer-link.ts'
import { decodeContextColumn, loadRecord } from './record-rows.ts'
import { BUCKETS, recordState } from './record-state.ts'
import type { ResolvedReplica } from './replica-options.ts'

/** The maximum number of records in one page of vectors. */
const PAGE = 1_000
/** Once a `states` response exceeds this size, no further records are added to it. */
const STATES_BYTES = 4_194_304

/**
 * Handles one request of a peer's pull (see pull.ts). The request and the response are JSON values.
 * @throws PAYLOAD_INVALID if the request is malformed
 * @throws CONFIG_INVALID if the sender belongs to another set or has the same id as this replica
 */
export async function servePull(
  store: Store,
  { id, set }: Pick<ResolvedReplica, 'id' | 'set'>,
  json: unknown,
): Promise<object> {
  const question = decodeQuestion(json)
  if (question.set !== set || question.from === id) {
    throw new HoldfastError('CONFIG_INVALID', {
      subject: 'replica.answer',
      problems: [
        `replica "${id}" of set "${set}" received a request from replica "${question.from}" of set "${question.set}"; peers must have the same set and different ids`,
      ],
    })
  }
  switch (question.ask) {
    case 'sums': {
      await recordPeerTime(store, { replica: question.from, instant: 'heard_at_ms' })
      return { replica: id, ...(await readSums(store)) }
    }
    case 'vectors':
      return readVectors(store, question)
    case 'states':
      return readStates(store, question.records)
    case 'pulled':
      await recordPeerTime(store, { replica: question.from, instant: 'has_ours_at_ms', atMs: question.atMs })
      return {}
  }
}

/**
 * Returns the checksum of each bucket, using only an index. The clock is read first, so that the checksums
 * cover every write that was committed before `atMs`.
 */
export async function readSums(store: Store): Promise<{ readonly atMs: number; readonly sums: BucketSums }> {
  const atMs = await readStoreNow(store)
  const rows = await store.read<{ bucket: unknown; count: unknown; sum: unknown }>(
    sql`select bucket, count(*) as count, cast(sum(digest) as varchar(40)) as sum from ${store.table('replica_record')} group by bucket`,
  )
  const sums = new Array<string>(BUCKETS).fill('0:0')
  for (const { bucket, count, sum } of rows) sums[Number(bucket)] = `${count}:${sum}`
  return { atMs, sums }
}

async function readVectors(
  store: Store,
  {
    bucket,
    after,
    from: asker,
  }: { readonly from: string; readonly bucket: number; readonly after?: readonly [string, string] },
): Promise<object> {
  const from =
    after === undefined
      ? sql``
      : sql` and (collection > ${after[0]} or (collection = ${after[0]} and record_key > ${after[1]}))`
  const rows = await store.read<{
    collection: string
    record_key: string
    vector: string
    was_pulled: unknown
    digest: unknown
  }>(
    sql`select collection, record_key, vector, digest, case when dead = 1 and changed_at_ms < (select has_ours_at_ms from ${store.table('replica_member')}
        where replica = ${asker} and has_ours_at_ms <= ${store.dialect.nowMs}) then 1 else 0 end as was_pulled
      from ${store.table('replica_record')}
      where bucket = ${bucket}${from} order by collection, record_key limit ${PAGE}`,
  )
  return {
    records: rows.map(({ collection, record_key, vector, was_pulled, digest }) => [
      collection,
      record_key,
      encodeVector(decodeContextColumn(vector)),
      Number(was_pulled),
      Number(digest),
    ]),
    more: rows.length === PAGE,
  }
}

async function readStates(store: Store, records: readonly (readonly [string, string])[]): Promise<object> {
  const states: unknown[] = []
  let bytes = 0
  let answered = 0
  for (const [collection, key] of records) {
    const state = await loadRecord(store, { collection, key })
    answered++
    if (state === undefined) continue
    const encoded = recordState.encode(state)
    states.push([collection, key, encoded])
    bytes += JSON.stringify(encoded).length
    if (bytes > STATES_BYTES) break
  }
  return { states, answered }
}
