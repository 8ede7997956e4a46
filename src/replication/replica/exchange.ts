/**
 * Anti-entropy: a replica calls a peer, and both get the writes that they lack. The peer does not need to be
 * able to call this replica.
 *
 * A broker cannot supply every write, because messages expire and new members start empty. A change log with
 * a cursor would not work either: if write 8 commits before write 7, the cursor skips write 7. An exchange
 * therefore compares the records themselves, in a tree of checksums (sums/buckets.ts). There are five requests:
 *
 * 1. `sums` sends the checksum of all records. If the peer's checksum differs, it returns the checksums of
 *    256 buckets. It also returns its latest changes, because merging them usually makes all buckets equal.
 *    That is only a shortcut, so the checksums are still compared afterwards.
 * 2. `split` fetches the checksums of the children of many differing buckets at once. It repeats until this
 *    store has few records in each differing bucket.
 * 3. `states` sends the digests of these records. The peer returns its other records, page by page, and the
 *    digests that it lacks.
 * 4. `push` sends the records that the peer still lacks after this store has merged those pages.
 * 5. `done` reports the result. Both sides use it to bound staleness, confirm writes and prune tombstones (progress.ts).
 *
 * Invariant: a direction is recorded as complete only if the receiver has merged every write that the sender had
 * when the exchange started. A rejected record makes its direction incomplete. Each side measures the start on its own
 * clock, so this store must read the checksums that it compares after the peer has read its clock.
 *
 * Progress: an exchange visits each bucket once, and only single requests have a timeout. Each page commits,
 * so the exchange after a crash skips the finished buckets. Exchanges start at a random bucket. Otherwise, on
 * a link that keeps breaking, the records that keep changing in the first buckets would starve all others.
 *
 * The peer's side is in serve-peer.ts.
 * @see Meyer, "Range-based set reconciliation" (2023)
 */

import { HoldfastError } from '../../core/errors/errors.ts'
import { linkSignals } from '../../core/time/abort.ts'
import { after } from '../../core/time/timer.ts'
import type { Store } from '../../store/store.ts'
import type { ReplicaId } from '../crdt/index.ts'
import { readStoreNow, recordPeerTimes } from './members.ts'
import type { MergeSettings } from './merge-incoming.ts'
import { readPage, receivePage } from './pages.ts'
import {
  askPeer,
  malformedPeerMessage,
  PAGE_BYTES_MAX,
  PAGE_BYTES_MIN,
  type PeerAnswer,
  type PeerLink,
  type PeerRequestBody,
  type Progress,
  pack,
  REQUEST_BUCKETS_MAX,
  unpack,
} from './peer-link.ts'
import { readProgress, recordExchange } from './progress.ts'
import { digestOf, type RecordId } from './record-state.ts'
import {
  type Bucket,
  type BucketSum,
  childrenOf,
  KEY_HASH_DIGITS,
  readDigests,
  readSums,
  readTotal,
  topBuckets,
} from './sums/buckets.ts'

export interface PullReport {
  readonly peer: ReplicaId
  /** The number of buckets (groups of records), out of 256, whose checksums differed between the two stores. */
  readonly differing: number
  /** The number of records that have changed in this store. */
  readonly merged: number
  /** The number of records that were sent to the peer. */
  readonly sent: number
  /**
   * The number of records that either side has rejected, usually because of a timestamp too far in the
   * future. The side that rejected them logs the cause. If this number is not 0, the exchange is incomplete.
   */
  readonly refused: number
}

interface ExchangeSettings extends MergeSettings {
  readonly store: Store
  readonly peer: ReplicaId
  readonly link: PeerLink
  /** The timeout of each request. */
  readonly timeoutMs: number
  readonly signal: AbortSignal
}

/**
 * A bucket with more local records than this is split. Below that, sending the digests is cheaper than
 * another request.
 */
const LEAF_RECORDS_MAX = 64
/** Keeps a request below 40 kB. Web frameworks reject large bodies by default. */
const REQUEST_DIGESTS_MAX = 4_096
/**
 * The size at which a pushed page ends. The last record can exceed it, so it leaves room for that record
 * within the 100 kB that Express accepts by default.
 */
const PUSH_BYTES = 28_000
const QUICK_PAGE_MS = 2_000
const FOLDED_LATER_MAX = 1_000
const UNCLEAR_LISTED_MAX = 1_000

/** @throws REPLICA_PEER_UNAVAILABLE, REPLICA_TOO_OLD, or an error of the local store */
export function exchange(settings: ExchangeSettings): Promise<PullReport> {
  return new Exchange(settings).run()
}

class Exchange {
  readonly #settings: ExchangeSettings
  #pageBytes = PAGE_BYTES_MIN
  #merged = 0
  #sent = 0
  #notPulled = 0
  #notPushed = 0
  /** The sides that lack pruned deletions, and so must not count as up to date, each with its refused records. */
  readonly #outdated = new Map<ReplicaId, RecordId[]>()

  constructor(settings: ExchangeSettings) {
    this.#settings = settings
  }

  async run(): Promise<PullReport> {
    const { store, options, peer } = this.#settings
    const startedAtMs = await readStoreNow(store)
    const comparison = await this.#compare(await readTotal(store))
    const { answer, progress } = comparison
    const differing = await this.#mergeRecent(comparison)
    if (differing.length > 0) await recordPeerTimes(store, [{ replica: peer, isHeard: true }])
    const first = Math.floor(store.clock.random() * differing.length)
    const leaves = this.#descend([...differing.slice(first), ...differing.slice(0, first)])
    for await (const buckets of inRequests(leaves)) {
      const onlyHere = buckets
        .filter(({ isEmptyAtPeer }) => isEmptyAtPeer)
        .map(({ bucket }): KnownBucket => [bucket, []])
      const behind = await this.#pull(
        buckets.filter(({ isEmptyAtPeer }) => !isEmptyAtPeer).map(({ bucket }) => bucket),
      )
      await this.#push([...onlyHere, ...behind], answer.atMs)
    }
    const hasPulled = this.#notPulled === 0 && !this.#outdated.has(options.id)
    const hasPushed = this.#notPushed === 0 && !this.#outdated.has(peer)
    await this.#ask({ ask: 'done', atMs: answer.atMs, hasPulled, hasPushed, progress })
    await recordExchange(store, options, {
      peer,
      atMs: startedAtMs,
      hasTheirs: hasPulled,
      hasOurs: hasPushed,
      progress: answer.progress,
    })
    // After a large exchange, read the total to bring the stored checksums up to date. Otherwise the next
    // exchange would have to wait for that.
    if (this.#merged > FOLDED_LATER_MAX) await readTotal(store)
    for (const [replica, records] of this.#outdated)
      if (records.length > 0) throw new HoldfastError('REPLICA_TOO_OLD', { replica, records })
    return {
      peer,
      differing: comparison.differing.length,
      merged: this.#merged,
      sent: this.#sent,
      refused: this.#notPulled + this.#notPushed,
    }
  }

  /**
   * Asks the peer for its checksums. If `total` is given, the peer omits them if its own total is the same.
   */
  async #compare(total?: number): Promise<Comparison> {
    const { store, options } = this.#settings
    const answer = await this.#ask({ ask: 'sums', total })
    const progress = await readProgress(store, options)
    if (answer.sums !== null)
      return {
        answer,
        progress,
        differing: differingBuckets(await readSums(store, topBuckets()), answer.sums),
      }
    if (total === undefined) throw malformedPeerMessage('expected checksums')
    return (await readTotal(store)) === total ? { answer, progress, differing: [] } : this.#compare()
  }

  /**
   * Merges the peer's recent changes, and returns the buckets that still differ. A rejected record is not
   * counted here, because its bucket still differs and will be pulled.
   */
  async #mergeRecent({
    answer: { recent, sums },
    differing,
  }: Comparison): Promise<readonly DifferingBucket[]> {
    if (sums === null || differing.length === 0) return differing
    const { merged } = await receivePage(this.#settings, { ...this.#settings, states: recent })
    this.#merged += merged
    return merged === 0
      ? differing
      : differingBuckets(await readSums(this.#settings.store, topBuckets()), sums)
  }

  /** Yields the small buckets that differ. It works depth first, and so holds one response per level. */
  async *#descend(differing: readonly DifferingBucket[]): AsyncGenerator<DifferingBucket> {
    const large: Bucket[] = []
    for (const one of differing) {
      if (one.isEmptyAtPeer || one.records <= LEAF_RECORDS_MAX || one.bucket.length === KEY_HASH_DIGITS)
        yield one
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

  /** Merges the peer's records of these buckets. Returns the buckets in which the peer still lacks records. */
  async #pull(wanted: readonly Bucket[]): Promise<KnownBucket[]> {
    const { store, peer, timeoutMs } = this.#settings
    const digests = await readDigests(store, wanted)
    // Limit the digests per bucket, because a bucket may have grown since it was counted. Omitting some is
    // harmless: both sides then merely send a few records that the other already has.
    const offered = digests.map((all) => all.slice(0, LEAF_RECORDS_MAX))
    let buckets = wanted.map((bucket, i): [Bucket, string] => [
      bucket,
      pack('digests', offered[i] as number[]),
    ])
    const atPeer = new Set(offered.flat())
    const hasRecords = atPeer.size > 0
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
      const { accepted, merged, refused, unclear, isOutdated } = await receivePage(this.#settings, {
        ...this.#settings,
        states: page.states,
      })
      this.#merged += merged
      if (isOutdated) this.#noteOutdated(peer, unclear)
      this.#notPulled += refused + this.#warnOfOversized(page)
      for (const digest of unpack('digests', page.lacking)) atPeer.delete(digest)
      if (hasRecords) for (const { record, state } of accepted) atPeer.add(digestOf(record, state).digest)
      buckets = buckets.slice(page.answered)
      position = page.after
    }
    // Read the digests again before deciding what to push. Usually the peer lacked a digest only because it
    // had a newer version of the record, which this store has now merged.
    const suspects = wanted.filter((_, i) => digests[i]?.some((digest) => !atPeer.has(digest)))
    return (await readDigests(store, suspects)).flatMap((current, i): KnownBucket[] => {
      const known = current.filter((digest) => atPeer.has(digest))
      return known.length < current.length ? [[suspects[i] as Bucket, known]] : []
    })
  }

  async #push(wanted: readonly KnownBucket[], atMs: number): Promise<void> {
    const { store, options, peer } = this.#settings
    let buckets = wanted
    let position: number | undefined
    while (buckets.length > 0) {
      const page = await readPage(store, peer, { buckets, after: position, maxBytes: PUSH_BYTES })
      const {
        refused,
        hasOldBackup,
        unclear = [],
      } = await this.#ask({ ask: 'push', states: page.states, atMs })
      if (hasOldBackup) this.#noteOutdated(options.id, unclear)
      this.#sent += page.states.length
      this.#notPushed += refused + this.#warnOfOversized(page)
      buckets = buckets.slice(page.answered)
      position = page.after
    }
  }

  #noteOutdated(replica: ReplicaId, unclear: readonly RecordId[]): void {
    const records = this.#outdated.getOrInsertComputed(replica, () => [])
    records.push(...unclear.slice(0, UNCLEAR_LISTED_MAX - records.length))
  }

  #warnOfOversized({ oversized }: { readonly oversized: number }): number {
    const { options, peer } = this.#settings
    if (oversized > 0)
      options.log.warn('cannot exchange a record whose versions are too large; resolve its conflict', {
        peer,
        records: oversized,
      })
    return oversized
  }

  async #ask<Question extends PeerRequestBody>(question: Question): Promise<PeerAnswer<Question['ask']>> {
    const { store, timeoutMs, signal } = this.#settings
    const call = linkSignals(signal)
    const timer = after(store.clock, timeoutMs, () =>
      call.abort(new DOMException(`the peer did not respond within ${timeoutMs} ms`, 'TimeoutError')),
    )
    try {
      return await askPeer({ ...this.#settings, signal: call.signal }, question)
    } finally {
      timer.cancel()
      call.unlink()
    }
  }
}

/** A bucket, with the digests of the records that both sides have. */
type KnownBucket = readonly [Bucket, readonly number[]]

interface Comparison {
  readonly answer: PeerAnswer<'sums'>
  readonly progress: Progress
  readonly differing: readonly DifferingBucket[]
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
async function* inRequests(leaves: AsyncIterable<DifferingBucket>): AsyncGenerator<DifferingBucket[]> {
  const group: DifferingBucket[] = []
  let digests = 0
  for await (const leaf of leaves) {
    group.push(leaf)
    digests += leaf.records
    if (group.length < REQUEST_BUCKETS_MAX && digests < REQUEST_DIGESTS_MAX) continue
    yield group.splice(0)
    digests = 0
  }
  if (group.length > 0) yield group
}
