/**
 * Anti-entropy: a replica pulls the writes that it lacks directly from a peer.
 *
 * A broker cannot supply every write, because messages expire and new members start empty. A change log with
 * a cursor would not work either: if write 8 commits before write 7, the cursor skips write 7. A pull
 * therefore compares the records themselves, in a tree of checksums (buckets.ts). There are four requests:
 *
 * 1. `sums` sends the checksum of all records. If the peer has the same, the pull is complete. Otherwise the
 *    peer returns the checksums of 256 buckets.
 * 2. `split` fetches the checksums of the children of many differing buckets at once. It repeats until this
 *    store has few records in each differing bucket.
 * 3. `states` sends the digests of these records, and the peer returns its other records, page by page.
 * 4. `pulled` reports that the pull is complete. The peer uses this to confirm writes and prune tombstones.
 *
 * Invariant: a pull is recorded as complete only if this store has merged every write that the peer had when
 * the pull started. Step 4 is therefore skipped if a record was refused.
 *
 * Progress: a pull visits each bucket once, and only single requests have a time limit. Each page commits, so
 * the pull after a crash skips the finished buckets. Pulls start at a random bucket. Otherwise, on a link that
 * keeps breaking, the records that keep changing in the first buckets would starve all others.
 *
 * The peer's side is in serve-peer.ts.
 * @see Meyer, "Range-based set reconciliation" (2023)
 */

import { isHoldfastError } from '../../core/errors/errors.ts'
import { after } from '../../core/time/timer.ts'
import type { Store } from '../../store/store.ts'
import type { ReplicaId } from '../crdt/index.ts'
import {
  type Bucket,
  type BucketSum,
  childrenOf,
  KEY_HASH_DIGITS,
  readDigests,
  readSums,
  topBuckets,
  totalOf,
} from './buckets.ts'
import { readStoreNow, recordPeerTime } from './members.ts'
import { checkStamps, type IncomingState, type MergeSettings, mergePage } from './merge-incoming.ts'
import { decodeState } from './message.ts'
import {
  askPeer,
  malformedPeerMessage,
  PAGE_BYTES_MAX,
  type PeerAnswer,
  type PeerLink,
  type PeerRequestBody,
  pack,
  REQUEST_BUCKETS_MAX,
  unpack,
} from './peer-link.ts'

export interface PullReport {
  readonly peer: ReplicaId
  /** The number of buckets (groups of records), out of 256, whose checksums differed between the two stores. */
  readonly differing: number
  /** The number of records that this pull has changed. */
  readonly merged: number
  /**
   * The number of records that were rejected, usually because of a timestamp too far in the future. The log
   * has the cause. If this number is not 0, the pull is incomplete.
   */
  readonly refused: number
}

interface PullSettings extends MergeSettings {
  readonly store: Store
  readonly peer: ReplicaId
  readonly link: PeerLink
  /** The time limit of each request. */
  readonly timeoutMs: number
  readonly signal: AbortSignal
}

/** A bucket with more local records is split. For fewer, the digests cost less than another request. */
const LEAF_RECORDS_MAX = 64
/** Keeps a request below 40 kB. Web frameworks refuse large bodies by default. */
const REQUEST_DIGESTS_MAX = 4_096
/** Pages start at this size, and double while they arrive quickly. A slow link thus meets its time limit. */
const PAGE_BYTES_MIN = 65_536
const QUICK_PAGE_MS = 2_000

/**
 * Fetches the versions that only the peer has, and notifies the peer when all are merged.
 * @throws REPLICA_PEER_UNAVAILABLE, or an error of the local store
 */
export function pull(settings: PullSettings): Promise<PullReport> {
  return new Pull(settings).run()
}

class Pull {
  readonly #settings: PullSettings
  #pageBytes = PAGE_BYTES_MIN
  #merged = 0
  #refused = 0

  constructor(settings: PullSettings) {
    this.#settings = settings
  }

  async run(): Promise<PullReport> {
    const { store, peer } = this.#settings
    // The pull includes everything that the peer committed before this time.
    const startedAtMs = await readStoreNow(store)
    const ours = await readSums(store, topBuckets())
    const { sums, atMs } = await this.#ask({ ask: 'sums', total: totalOf(ours) })
    await recordPeerTime(store, { replica: peer, instant: 'heard_at_ms' })
    const differing = sums === null ? [] : differingBuckets(ours, sums)
    const first = Math.floor(store.clock.random() * differing.length)
    const leaves = this.#descend([...differing.slice(first), ...differing.slice(0, first)])
    for await (const buckets of inRequests(leaves)) await this.#fetch(buckets)
    if (this.#refused === 0) {
      if (sums !== null) await this.#ask({ ask: 'pulled', atMs })
      await recordPeerTime(store, { replica: peer, instant: 'pulled_at_ms', atMs: startedAtMs })
    }
    return { peer, differing: differing.length, merged: this.#merged, refused: this.#refused }
  }

  /** Yields the small buckets that differ. It works depth first, and so holds one answer per level. */
  async *#descend(differing: readonly DifferingBucket[]): AsyncGenerator<BucketSum> {
    const large: Bucket[] = []
    for (const one of differing) {
      if (one.isEmptyAtPeer) continue
      if (one.records <= LEAF_RECORDS_MAX || one.bucket.length === KEY_HASH_DIGITS) yield one
      else large.push(one.bucket)
    }
    while (large.length > 0) {
      const buckets = large.splice(0, REQUEST_BUCKETS_MAX)
      const [theirs, ours] = await Promise.all([
        this.#ask({ ask: 'split', buckets }),
        readSums(this.#settings.store, buckets.flatMap(childrenOf)),
      ])
      yield* this.#descend(differingBuckets(ours, theirs.sums))
    }
  }

  async #fetch(wanted: readonly Bucket[]): Promise<void> {
    const { store, timeoutMs } = this.#settings
    const digests = await readDigests(store, wanted)
    // A bucket may have grown since it was counted. The peer then returns some records that are known here.
    let buckets = wanted.map((bucket, i): [Bucket, string] => [
      bucket,
      pack('digests', (digests[i] as number[]).slice(0, LEAF_RECORDS_MAX)),
    ])
    let position: number | undefined
    while (buckets.length > 0) {
      const askedAtMs = store.clock.monotonic()
      const page = await this.#ask({ ask: 'states', buckets, after: position, maxBytes: this.#pageBytes })
      const isQuick = store.clock.monotonic() - askedAtMs < Math.min(QUICK_PAGE_MS, timeoutMs / 4)
      this.#pageBytes = isQuick
        ? Math.min(this.#pageBytes * 2, PAGE_BYTES_MAX)
        : Math.max(this.#pageBytes / 2, PAGE_BYTES_MIN)
      if (page.answered === 0 && (page.after ?? -1) <= (position ?? -1))
        throw malformedPeerMessage('a page must end after the previous page')
      await this.#merge(page)
      buckets = buckets.slice(page.answered)
      position = page.after
    }
  }

  async #merge({ states, oversized }: PeerAnswer<'states'>): Promise<void> {
    const { store, options, peer, signal } = this.#settings
    const accepted: IncomingState[] = []
    const refusals: { collection: string; key: string; error: unknown }[] = []
    for (const [collection, key, json, wasPulled] of states) {
      try {
        const incoming = {
          record: { collection, key },
          state: decodeState(json),
          isPulledDeletion: wasPulled === 1,
        }
        checkStamps(options, incoming, store.clock.now())
        accepted.push(incoming)
      } catch (error) {
        if (!isHoldfastError(error)) throw error
        refusals.push({ collection, key, error })
      }
    }
    if (refusals.length > 0)
      options.log.warn('could not merge a record that was pulled from a peer', {
        peer,
        records: refusals.length,
        ...refusals[0],
      })
    if (oversized > 0)
      options.log.warn(
        'cannot pull a record whose versions are too large; resolve its conflict at the peer',
        { peer, records: oversized },
      )
    this.#refused += refusals.length + oversized
    this.#merged += await mergePage(this.#settings, store, accepted, signal)
  }

  async #ask<Question extends PeerRequestBody>(question: Question): Promise<PeerAnswer<Question['ask']>> {
    const { store, timeoutMs, signal } = this.#settings
    const timeout = new AbortController()
    const timer = after(store.clock, timeoutMs, () =>
      timeout.abort(new DOMException(`the peer did not answer within ${timeoutMs} ms`, 'TimeoutError')),
    )
    try {
      return await askPeer({ ...this.#settings, signal: AbortSignal.any([signal, timeout.signal]) }, question)
    } finally {
      timer.cancel()
    }
  }
}

interface DifferingBucket extends BucketSum {
  readonly isEmptyAtPeer: boolean
}

function differingBuckets(ours: readonly BucketSum[], packed: string): DifferingBucket[] {
  const theirs = unpack('sums', packed)
  if (theirs.length !== ours.length) throw malformedPeerMessage(`expected ${ours.length} checksums`)
  return ours.flatMap((one, i) => (one.sum === theirs[i] ? [] : [{ ...one, isEmptyAtPeer: theirs[i] === 0 }]))
}

/** Groups buckets so that each group fits into one request. */
async function* inRequests(leaves: AsyncIterable<BucketSum>): AsyncGenerator<Bucket[]> {
  const group: Bucket[] = []
  let digests = 0
  for await (const { bucket, records } of leaves) {
    group.push(bucket)
    digests += records
    if (group.length < REQUEST_BUCKETS_MAX && digests < REQUEST_DIGESTS_MAX) continue
    yield group.splice(0)
    digests = 0
  }
  if (group.length > 0) yield group
}
