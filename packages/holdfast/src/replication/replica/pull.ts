/**
 * Anti-entropy: a replica pulls the writes that it lacks directly from a peer.
 *
 * A broker cannot supply every write, because messages expire and new members start empty. A change log with
 * a cursor would not work either: if write 8 commits before write 7, the cursor skips write 7. A pull
 * therefore compares the records themselves. They are hashed into 256 buckets, and there are four requests:
 *
 * 1. `sums` fetches a checksum of each bucket.
 * 2. `vectors` fetches the version vectors of each bucket that differs, page by page.
 * 3. `states` fetches the records for which the peer has new writes. Each batch is merged in one transaction.
 * 4. `pulled` reports that the pull is complete. The peer uses this to confirm writes and prune tombstones.
 *
 * Invariant: a pull is recorded as complete only if this store has merged every write that the peer had when
 * the pull started. Step 4 is therefore skipped if a record was refused. Merging is idempotent, so an
 * interrupted pull can simply be repeated. The peer's side is in serve-pull.ts.
 */

import type { Log } from '../../core/diagnostics/log.ts'
import { HoldfastError, isHoldfastError } from '../../core/errors/errors.ts'
import { orAbort } from '../../core/time/abort.ts'
import { sql } from '../../store/sql/sql.ts'
import type { Store } from '../../store/store.ts'
import { compareVectors, emptyVector, type ReplicaId } from '../crdt/index.ts'
import { readFloors, recordPeerTime } from './members.ts'
import { type MergeSettings, mergeIncoming } from './merge-incoming.ts'
import {
  type BucketSums,
  decodeStates,
  decodeSums,
  decodeVectors,
  PEER_STATES_MAX,
  type PeerLink,
  type PeerRequestBody,
  type StatesAnswer,
  type VectorsAnswer,
} from './peer-link.ts'
import { decodeContextColumn } from './record-rows.ts'
import type { RecordId } from './record-state.ts'
import { readSums } from './serve-pull.ts'

export interface PullReport {
  readonly peer: ReplicaId
  /** The number of buckets (groups of records) whose checksums differed between the two stores. */
  readonly differing: number
  /** The number of records that this pull has changed. */
  readonly merged: number
  /**
   * The number of records that were rejected because of an invalid value or a timestamp too far in the
   * future. If this number is not 0, the pull is incomplete.
   */
  readonly refused: number
}

interface PullSettings extends MergeSettings {
  readonly store: Store
  readonly peer: ReplicaId
  readonly link: PeerLink
  readonly log: Log
  readonly signal: AbortSignal
}

type Ask = (question: PeerRequestBody) => Promise<unknown>

/**
 * Fetches the versions that only the peer has, and notifies the peer when all are merged.
 * @throws REPLICA_PEER_UNAVAILABLE, or an error of the local store
 */
export async function pull(settings: PullSettings): Promise<PullReport> {
  const { store, peer } = settings
  const ask = createAsk(settings)
  // The pull includes everything that the peer committed before `ours.atMs`.
  const ours = await readSums(store)
  const theirs = decodeSums(await ask({ ask: 'sums' }))
  if (theirs.replica !== peer) {
    throw new HoldfastError(
      'REPLICA_PEER_UNAVAILABLE',
      { peer },
      { cause: new Error(`the link leads to replica "${theirs.replica}" instead of "${peer}"`) },
    )
  }
  await recordPeerTime(store, { replica: peer, instant: 'heard_at_ms' })
  const buckets = differingBuckets(ours.sums, theirs.sums)
  let merged = 0
  let refused = 0
  for (const bucket of buckets) {
    for await (const page of fetchVectorPages(ask, bucket)) {
      const wanted = await recordsToFetch(store, page)
      for (let rest = wanted; rest.length > 0; ) {
        const asked = rest.slice(0, PEER_STATES_MAX)
        const { states, answered } = decodeStates(
          await ask({ ask: 'states', records: asked.map(({ collection, key }) => [collection, key]) }),
        )
        const taken = await mergeStates(settings, states)
        merged += taken.merged
        refused += taken.refused
        rest = rest.slice(answered)
      }
    }
  }
  if (refused === 0) {
    await ask({ ask: 'pulled', atMs: theirs.atMs })
    await recordPeerTime(store, { replica: peer, instant: 'pulled_at_ms', atMs: ours.atMs })
  }
  return { peer, differing: buckets.length, merged, refused }
}

function differingBuckets(ours: BucketSums, theirs: BucketSums): number[] {
  return ours.flatMap((sum, bucket) => (sum === theirs[bucket] ? [] : [bucket]))
}

async function* fetchVectorPages(ask: Ask, bucket: number): AsyncGenerator<VectorsAnswer['records']> {
  for (let after: readonly [string, string] | undefined; ; ) {
    const page = decodeVectors(await ask({ ask: 'vectors', bucket, ...(after && { after }) }))
    yield page.records
    const last = page.records.at(-1)
    if (!page.more || last === undefined) return
    after = [last.collection, last.key]
  }
}

/** Selects the records in `page` that are missing or outdated in this store. */
async function recordsToFetch(store: Store, page: VectorsAnswer['records']): Promise<RecordId[]> {
  if (page.length === 0) return []
  const columns = [
    { name: 'collection', type: 'text' },
    { name: 'record_key', type: 'text' },
  ] as const
  const rows = await store.read<{ collection: string; record_key: string; vector: string; digest: unknown }>(
    sql`select r.collection, r.record_key, r.vector, r.digest from ${store.table('replica_record')} r
      join ${store.dialect.rowsAs(
        'wanted',
        columns,
        page.map(({ collection, key }) => [collection, key]),
      )} on r.collection = wanted.collection and r.record_key = wanted.record_key`,
  )
  const local = new Map(rows.map((row) => [JSON.stringify([row.collection, row.record_key]), row]))
  const floors = page.some(({ isPulledDeletion }) => isPulledDeletion) ? await readFloors(store) : emptyVector
  return page.filter(({ collection, key, context, isPulledDeletion, digest }) => {
    const ours = local.get(JSON.stringify([collection, key]))
    // A deletion is a write like any other, unless this store has had it and pruned it. Otherwise two members
    // would keep restoring each other's pruned rows. The floors show whether a restore has lost it instead.
    if (ours === undefined)
      return !(isPulledDeletion && ['before', 'equal'].includes(compareVectors(context, floors)))
    const order = compareVectors(context, decodeContextColumn(ours.vector))
    return order === 'equal' ? digest !== Number(ours.digest) : order !== 'before'
  })
}

/** Merges all states in one transaction. If a state is refused, uses one transaction per state instead. */
async function mergeStates(
  settings: PullSettings,
  states: StatesAnswer['states'],
): Promise<{ merged: number; refused: number }> {
  const { store, signal } = settings
  const mergeAll = (some: typeof states): Promise<number> =>
    store.transaction(
      async (tx) => {
        let merged = 0
        for (const { collection, key, state } of some) {
          const incoming = { record: { collection, key }, state }
          if ((await mergeIncoming(settings, tx, incoming)).kind === 'merged') merged++
        }
        return merged
      },
      { signal },
    )
  try {
    return { merged: await mergeAll(states), refused: 0 }
  } catch (error) {
    if (!isRejectedState(error)) throw error
  }
  let merged = 0
  let refused = 0
  for (const one of states) {
    try {
      merged += await mergeAll([one])
    } catch (error) {
      if (!isRejectedState(error)) throw error
      refused++
      settings.log.warn('could not merge a record that was pulled from a peer', {
        peer: settings.peer,
        collection: one.collection,
        error,
      })
    }
  }
  return { merged, refused }
}

function isRejectedState(error: unknown): boolean {
  return isHoldfastError(error) && ['CLOCK_DRIFT', 'PAYLOAD_INVALID'].includes(error.code)
}

function createAsk({ link, peer, options, signal }: PullSettings): Ask {
  return async (question) => {
    signal.throwIfAborted()
    try {
      const answer = link.ask({ v: 1, set: options.set, from: options.id, ...question }, { signal })
      // The application supplies the link, and the link may ignore the signal.
      return await orAbort(Promise.resolve(answer), signal)
    } catch (cause) {
      if (signal.aborted) throw signal.reason
      throw isHoldfastError(cause, 'REPLICA_PEER_UNAVAILABLE')
        ? cause
        : new HoldfastError('REPLICA_PEER_UNAVAILABLE', { peer }, { cause })
    }
  }
}
