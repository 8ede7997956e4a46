/**
 * The state of a replicated record, and the pure functions that write and merge it.
 *
 * Every record is a multi-value register (see replication/crdt/live-dots.ts), whatever its merge policy.
 * Concurrent versions are all stored, and a deletion is a version too. The policy applies only to reads
 * (policy.ts).
 *
 * If the policy were applied on arrival, one member could store f(f(a, b), c) and another f(f(c, b), a). They
 * would disagree forever unless f were commutative and associative. Storing a, b and c works for every f.
 */
import { createHash } from 'node:crypto'
import { nextStamp } from '../crdt/hybrid-clock.ts'
import {
  compareHlcTimestamps,
  compareVectors,
  type Dot,
  decodeHlcTimestamp,
  encodeHlcTimestamp,
  encodeVector,
  type HlcTimestamp,
  includesDot,
  type MultiValue,
  mergeVectors,
  multiValue,
  nextDot,
  type ReplicaId,
  type VersionVector,
} from '../crdt/index.ts'
import { mergeDots, withLiveDot } from '../crdt/live-dots.ts'
import { withDot } from '../crdt/version-vector.ts'

/** A value in its JSON form, or a deletion. */
type StoredVersion = ({ readonly value: unknown } | { readonly deleted: true }) & {
  /** An encoded stamp. */
  readonly at: string
  /** Under `last-writer-wins`, the writer names that this version has seen (see late-arrivals/lost-writes.ts). */
  readonly seen?: SeenWriters
}

type SeenWriters = readonly (readonly [name: ReplicaId, count: number])[]

/** The current versions of a record, with its version vector. */
export type RecordState = MultiValue<StoredVersion>

export const recordState = multiValue<StoredVersion>()

export interface RecordId {
  readonly collection: string
  readonly key: string
}

interface RecordWrite {
  readonly replica: ReplicaId
  /** The writer's name in the id (dot) of this write. Default: `replica`. */
  readonly writer?: ReplicaId
  readonly nowMs: number
  /** The writes that the writer has seen. Default: all stored writes. */
  readonly past?: VersionVector | undefined
  /** One more write that the writer has seen. */
  readonly own?: Dot | undefined
  /** The value to write, or undefined to delete the record. */
  readonly value: { readonly json: unknown } | undefined
  /** The new write gets a count above this number, so that it does not reuse a pruned or lost count. */
  readonly countFloor: number
  /** How far a stamp may be ahead of `nowMs` before other members reject it. Default: no limit. */
  readonly maxDriftMs?: number
  /** Returns `seen` for the new version, which has this count. Default: the version has no such list. */
  readonly listSeen?: ((count: number) => SeenWriters) | undefined
}

/**
 * Returns the state after one write. The new version gets a later stamp than the record's existing versions.
 *
 * As an exception, the stamp of a replaced version is ignored if it is too far in the future. Otherwise all
 * later writes would have future stamps too, and the other members would reject them.
 */
export function writeRecord(state: RecordState, write: RecordWrite): RecordState {
  const {
    replica,
    writer = replica,
    nowMs,
    value,
    countFloor,
    past = state.context,
    own,
    maxDriftMs = Infinity,
    listSeen,
  } = write
  const isReplaced = (dot: Dot) => hasSeen({ past, own }, dot)
  const earlier = state.alive.flatMap((dot) => {
    const stamp = decodeHlcTimestamp(dot.value.at)
    return isReplaced(dot) && stamp.wallMs > nowMs + maxDriftMs ? [] : [stamp]
  })
  const at = encodeHlcTimestamp(nextStamp({ ...lastStamp(earlier, replica), replica }, nowMs))
  const seen = mergeVectors(state.context, past)
  const dot = nextDot(withDot(seen, { replica: writer, count: countFloor }), writer)
  const version: StoredVersion = {
    at,
    ...(value === undefined ? { deleted: true } : { value: value.json }),
    ...(listSeen && { seen: listSeen(dot.count) }),
  }
  const kept = state.alive.filter((one) => !isReplaced(one))
  return { context: withDot(seen, dot), alive: withLiveDot(kept, { ...dot, value: version }) }
}

/** True if a writer has seen the version `dot`, so that its write replaces that version. */
export function hasSeen({ past, own }: { past: VersionVector; own?: Dot | undefined }, dot: Dot): boolean {
  return includesDot(past, dot) || (dot.replica === own?.replica && dot.count === own.count)
}

function lastStamp(stamps: readonly HlcTimestamp[], replica: ReplicaId): HlcTimestamp {
  return stamps.reduce((last, stamp) => (compareHlcTimestamps(stamp, last) > 0 ? stamp : last), {
    wallMs: 0,
    logical: 0,
    replica,
  })
}

/**
 * Merges two states, and returns `ours` itself if nothing changes.
 *
 * Unlike `recordState.merge`, this compares the versions even if the contexts are equal. Suppose that write 2
 * replaces version X, and its store then loses write 2 in a failover. After write 3, all contexts are equal,
 * but only the members that received write 2 have removed X.
 */
export function mergeRecords(ours: RecordState, theirs: RecordState): RecordState {
  const context = mergeVectors(ours.context, theirs.context)
  const alive = mergeDots(ours.alive, ours.context, theirs.alive, theirs.context)
  const isSame = compareVectors(context, ours.context) === 'equal' && alive.length === ours.alive.length
  return isSame ? ours : { context, alive }
}

/** Returns whether all remaining versions of the record are deletions. */
export function isTombstone(state: RecordState): boolean {
  return state.alive.every(({ value }) => 'deleted' in value)
}

/** Returns the hash that selects the record's bucket, and the digest of its state (see sums/buckets.ts). */
export function digestOf(
  { collection, key }: RecordId,
  { context, alive }: RecordState,
): { keyHash: number; digest: number } {
  const name = createHash('sha256')
    .update(JSON.stringify([collection, key]))
    .digest()
  const whole = createHash('sha256')
    .update(name)
    .update(JSON.stringify([encodeVector(context), alive.map(({ replica, count }) => [replica, count])]))
    .digest()
  return { keyHash: name.readUIntBE(0, 6), digest: whole.readUIntBE(0, 6) }
}

/**
 * Returns a short hash of the record id. Change messages use it as their key. An encoded context contains it
 * too, so that the context cannot be used for another record.
 */
export function hashRecordId({ collection, key }: RecordId): string {
  return createHash('sha256')
    .update(JSON.stringify([collection, key]))
    .digest('base64url')
    .slice(0, 16)
}
