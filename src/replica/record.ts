import { createHash } from 'node:crypto'
import {
  compareStamps,
  compareVectors,
  decodeStamp,
  encodeStamp,
  encodeVector,
  type MultiValue,
  mergeVectors,
  multiValue,
  nextStamp,
  type ReplicaId,
  type Stamp,
  type VersionVector,
} from '../causality/index.ts'
import { mergeDots } from '../causality/live-dots.ts'

/** A value in its JSON form, or a deletion. `at` is an encoded stamp. */
export type StoredVersion =
  | { readonly at: string; readonly value: unknown }
  | { readonly at: string; readonly deleted: true }

/** The context of a record, and the versions that no other write has replaced. Independent of the merge policy. */
export type RecordState = MultiValue<StoredVersion>

export const recordState = multiValue<StoredVersion>()

export interface RecordId {
  readonly collection: string
  readonly key: string
}

export interface Write {
  readonly replica: ReplicaId
  readonly nowMs: number
  /** The writer's context. Default: the context of the record. */
  readonly past?: VersionVector | undefined
  /** Undefined deletes. */
  readonly value: { readonly json: unknown } | undefined
  /** At least the highest count of `replica` in a pruned record or a lost commit: no dot may come twice. */
  readonly countFloor: number
  /** Other members refuse stamps that are further ahead. Default: no limit. */
  readonly driftMaxMs?: number
}

/**
 * Applies one write. Pure. Its stamp exceeds the stamps in the record, so a write is later than the writes that it has
 * seen.
 *
 * The exception is a replaced version from a clock that was far ahead. Following its stamp would make the other
 * members refuse every later write of the record.
 */
export function writeRecord(state: RecordState, write: Write): RecordState {
  const { replica, nowMs, value, countFloor, past = state.context, driftMaxMs = Infinity } = write
  const earlier = state.alive.flatMap((dot) => {
    const stamp = decodeStamp(dot.value.at)
    const isReplaced = dot.count <= (past.get(dot.replica) ?? 0)
    return isReplaced && stamp.wallMs > nowMs + driftMaxMs ? [] : [stamp]
  })
  const at = encodeStamp(nextStamp({ ...lastStamp(earlier, replica), replica }, nowMs))
  const version: StoredVersion = value === undefined ? { at, deleted: true } : { at, value: value.json }
  return recordState.write(aboveFloor(state, replica, countFloor), replica, version, past)
}

/** A context that has seen all counts up to `floor`, so that the next dot is above them. */
function aboveFloor(state: RecordState, replica: ReplicaId, floor: number): RecordState {
  if ((state.context.get(replica) ?? 0) >= floor) return state
  return { ...state, context: new Map(state.context).set(replica, floor) }
}

function lastStamp(stamps: readonly Stamp[], replica: ReplicaId): Stamp {
  return stamps.reduce((last, stamp) => (compareStamps(stamp, last) > 0 ? stamp : last), {
    wallMs: 0,
    logical: 0,
    replica,
  })
}

/**
 * Merges two states, and returns `ours` itself if nothing changes.
 *
 * Always compares the versions. After a store went back in time, its next write covers the counts of its lost writes, but
 * only some members know which versions those writes replaced. Equal contexts can then have different versions.
 */
export function mergeRecords(ours: RecordState, theirs: RecordState): RecordState {
  const context = mergeVectors(ours.context, theirs.context)
  const alive = mergeDots(ours.alive, ours.context, theirs.alive, theirs.context)
  const isSame = compareVectors(context, ours.context) === 'equal' && alive.length === ours.alive.length
  return isSame ? ours : { context, alive }
}

/** True when nothing but deletions is left of it. */
export function isDead(state: RecordState): boolean {
  return state.alive.every(({ value }) => 'deleted' in value)
}

export const BUCKETS = 256

/** Returns the record's bucket in a comparison of stores, and its contribution to the bucket's sum. */
export function digestOf(
  { collection, key }: RecordId,
  { context, alive }: RecordState,
): { bucket: number; digest: number } {
  const name = createHash('sha256')
    .update(JSON.stringify([collection, key]))
    .digest()
  const whole = createHash('sha256')
    .update(name)
    .update(JSON.stringify([encodeVector(context), alive.map(({ replica, count }) => [replica, count])]))
    .digest()
  // 40 bits: eight million of them in one bucket stay below 2^63, where SQLite's sum ends
  return { bucket: name[0] as number, digest: whole.readUIntBE(0, 5) }
}

/** A short name for the record, of any length of key: orders messages, and ties a token to its record. */
export function hashRecordId({ collection, key }: RecordId): string {
  return createHash('sha256')
    .update(JSON.stringify([collection, key]))
    .digest('base64url')
    .slice(0, 16)
}
