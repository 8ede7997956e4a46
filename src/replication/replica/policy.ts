import { HoldfastError } from '../../core/errors/errors.ts'
import type { HlcTimestamp, Mergeable, ReplicaId } from '../crdt/index.ts'
import { compareHlcTimestamps, decodeHlcTimestamp } from '../crdt/index.ts'
import { isTombstone, type RecordState } from './record-state.ts'

/** One version of a record that no other write has replaced. */
export interface RecordVersion<T = unknown> {
  /** The replica that wrote this version. */
  readonly replica: ReplicaId
  readonly count: number
  /** The time of the write, on the writer's hybrid clock. */
  readonly at: HlcTimestamp
  readonly deleted: boolean
  /** Undefined if this version is a deletion, or if it has lost under `last-writer-wins` and does not fit the schema. */
  readonly value: T | undefined
}

/**
 * A custom merge that combines two or more concurrent versions into one value. The versions are sorted by
 * replica and count, and exclude deletions. The result must depend only on the argument. The function does
 * not need to be commutative or associative.
 */
export type MergeFunction<T> = (versions: readonly RecordVersion<T>[]) => T

// biome-ignore lint/suspicious/noExplicitAny: Mergeable is invariant in T, so `unknown` cannot be the default
export type MergePolicy<T = any> = 'last-writer-wins' | 'multi-value' | Mergeable<T> | MergeFunction<T>

/** The result of applying the merge policy to a record's versions. */
export interface Reading<T = unknown> {
  readonly exists: boolean
  /**
   * The merged value, or undefined if the record does not exist. Reading it throws REPLICA_SIBLINGS if
   * `values` has several entries.
   */
  readonly value: T | undefined
  /** The concurrent values. Only `multi-value` can have several. */
  readonly values: readonly T[]
  /** The current versions of the record, including deletions. */
  readonly versions: readonly RecordVersion<T>[]
}

/** Returns the name under which the policy appears in the conflict log. */
export function nameOfPolicy(policy: MergePolicy): string {
  if (typeof policy === 'string') return policy
  return typeof policy === 'function' ? 'own' : policy.kind
}

/**
 * Applies the merge policy to the concurrent versions of a record. Replicas that have the same versions get
 * the same result.
 * @throws REPLICA_MERGE_FAILED if a custom merge function throws
 * @throws PAYLOAD_INVALID if a `Mergeable` cannot decode a stored value
 */
export function readRecord<T>(state: RecordState, policy: MergePolicy<T>): Reading<T> {
  return applyPolicy(versionsOf(state, policy), policy)
}

/** Returns whether a read would find the record, without decoding or merging any value. */
export function recordExists(state: RecordState, policy: MergePolicy): boolean {
  return policy === 'last-writer-wins' ? readRecord(state, policy).exists : !isTombstone(state)
}

/**
 * Removes the values that have lost against a deletion under `last-writer-wins`, so that the record is a tombstone.
 * They can never win again, because a write that replaces the deletion has a later stamp.
 */
export function settle(state: RecordState, policy: MergePolicy | undefined): RecordState {
  if (policy !== 'last-writer-wins' || state.alive.length < 2 || recordExists(state, policy)) return state
  return { ...state, alive: state.alive.filter(({ value }) => 'deleted' in value) }
}

export function applyPolicy<T>(versions: readonly RecordVersion<T>[], policy: MergePolicy<T>): Reading<T> {
  const kept = versions.filter((version) => !version.deleted)
  if (policy === 'last-writer-wins') {
    const last = latest(versions)
    return last === undefined || last.deleted ? absent(versions) : one(last.value as T, versions)
  }
  const [first] = kept
  if (first === undefined) return absent(versions)
  if (policy === 'multi-value' && kept.length > 1) {
    return { exists: true, value: undefined, values: kept.map(({ value }) => value as T), versions }
  }
  if (kept.length === 1) return one(first.value as T, versions)
  return one(merged(kept, policy as Mergeable<T> | MergeFunction<T>), versions)
}

function merged<T>(kept: readonly RecordVersion<T>[], policy: Mergeable<T> | MergeFunction<T>): T {
  if (typeof policy !== 'function')
    return kept.map(({ value }) => value as T).reduce((a, b) => policy.merge(a, b))
  try {
    return policy(kept)
  } catch (cause) {
    throw new HoldfastError('REPLICA_MERGE_FAILED', undefined, { cause })
  }
}

export function versionsOf<T>(state: RecordState, policy: MergePolicy<T>): RecordVersion<T>[] {
  return state.alive.map(({ count, value: stored }) => {
    const at = decodeHlcTimestamp(stored.at)
    const { replica } = at
    if ('deleted' in stored) return { replica, count, at, deleted: true, value: undefined }
    return { replica, count, at, deleted: false, value: decodeRecordValue(policy, stored.value) }
  })
}

/** Returns the version with the highest stamp. In a tie, the last version in the list wins. */
export function latest<T>(versions: readonly RecordVersion<T>[]): RecordVersion<T> | undefined {
  let last: RecordVersion<T> | undefined
  for (const version of versions) {
    if (last === undefined || compareHlcTimestamps(version.at, last.at) >= 0) last = version
  }
  return last
}

/** Returns the JSON form in which a value is stored and sent. */
export function encodeRecordValue<T>(policy: MergePolicy<T>, value: T): unknown {
  return isMergeable(policy) ? policy.encode(value) : value
}

/** @throws PAYLOAD_INVALID if the policy is a Mergeable that cannot decode the value */
export function decodeRecordValue<T>(policy: MergePolicy<T>, json: unknown): T {
  return isMergeable(policy) ? policy.decode(json) : (json as T)
}

export function isMergeable<T>(policy: MergePolicy<T>): policy is Mergeable<T> {
  return typeof policy === 'object'
}

function absent<T>(versions: readonly RecordVersion<T>[]): Reading<T> {
  return { exists: false, value: undefined, values: [], versions }
}

function one<T>(value: T, versions: readonly RecordVersion<T>[]): Reading<T> {
  return { exists: true, value, values: [value], versions }
}
