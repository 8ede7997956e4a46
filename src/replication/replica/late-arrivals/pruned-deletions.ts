/**
 * Keeps a deleted record from returning after its tombstone was pruned.
 *
 * Pruning waits for all members, but a member can forget a deletion in a restore, or miss it while it is not listed. Its
 * version of the record then looks like a new one. All that is left of the deletion are the floors: each member's highest
 * count in any pruned record. Members pass them on (progress.ts), so one that has joined later can judge too.
 *
 * A peer that has caught up with this store in the last minutes has had every tombstone that we have pruned, so it is
 * trusted. From any other peer, a version that we do not know is one of these:
 *
 * - `deleted`: its count is within its member's floor, and we have all writes of that member up to its time, so we once
 *   had it. We merge the record's vector without it, which deletes it at the peer too, but leaves concurrent writes alone.
 * - `unclear`: its count is within the floor, but it may never have reached us. Or it is a `last-writer-wins` version that
 *   is older than a pruned deletion, which may have been of this record. Both discarding and merging it could be wrong, so
 *   we refuse the record until the peer writes it again or deletes it.
 * - `new`: it is merged as usual. That includes every write of a member that was only offline, because nothing is pruned
 *   that is newer than its last exchange.
 *
 * Counts serve as times here, because each is at least its store's time in microseconds.
 */
import type { Store, Transaction } from '../../../store/store.ts'
import { decodeHlcTimestamp, includesDot, type ReplicaId, type VersionVector } from '../../crdt/index.ts'
import { readFloors, readPeerTimes, readStoreNow } from '../members.ts'
import { isMergeable, type MergePolicy } from '../policy.ts'
import { PRUNE_MARGIN_MS } from '../prune.ts'
import type { RecordState } from '../record-state.ts'
import { floorOf, memberOf } from '../writer-name.ts'

/** A peer is trusted for this long after it has caught up. A tombstone is kept for at least twice as long. */
export const TRUSTED_MS = PRUNE_MARGIN_MS / 2

type Version = RecordState['alive'][number]

/** What this store knows of the records that have been pruned. */
export interface PrunedPast {
  readonly floors: VersionVector
  /** The time of the latest pruned write. Floors in the future come from a wrong clock, and do not count. */
  readonly untilMs: number
  /** For each member, the time up to which this store has had all of its writes. */
  readonly receivedUntilMs: ReadonlyMap<ReplicaId, number>
}

/** Returns undefined if nothing has been pruned. */
export async function readPrunedPast(store: Store, id: ReplicaId): Promise<PrunedPast | undefined> {
  const floors = await readFloors(store)
  if (floors.size === 0) return undefined
  const nowMs = await readStoreNow(store)
  return {
    floors,
    untilMs: Math.max(0, ...[...floors.values()].map(timeOf).filter((atMs) => atMs <= nowMs)),
    receivedUntilMs: (await readPeerTimes(store, 'pulled_at_ms')).set(id, Infinity),
  }
}

/** Returns the versions of `theirs` that were deleted, or `unclear` if the record must be refused. */
export function findDeleted(
  { floors, untilMs, receivedUntilMs }: PrunedPast,
  { ours, theirs, merge }: { ours: RecordState; theirs: RecordState; merge: MergePolicy | undefined },
): Version[] | 'unclear' {
  if (merge !== undefined && isMergeable(merge)) return [] // it cannot be deleted
  const deleted: Version[] = []
  for (const version of unknownValues(ours, theirs)) {
    const { replica, count } = version
    const isInFloor = count <= floorOf(floors, replica)
    if (isInFloor && timeOf(count) <= (receivedUntilMs.get(memberOf(replica)) ?? 0)) deleted.push(version)
    else if (isInFloor && timeOf(count) <= untilMs) return 'unclear'
    else if (merge === 'last-writer-wins' && mayHaveLost(version, ours, untilMs)) return 'unclear'
  }
  return deleted
}

/**
 * True if a message has a version that may have been deleted and pruned. A message does not show how old its sender's
 * records are, so only an exchange can judge such a version.
 */
export async function mayBeDeleted(
  tx: Transaction,
  ours: RecordState,
  theirs: RecordState,
): Promise<boolean> {
  const prunableMs = tx.store.clock.now() - TRUSTED_MS
  const old = unknownValues(ours, theirs).filter(({ count }) => timeOf(count) < prunableMs)
  if (old.length === 0) return false
  const floors = await readFloors(tx)
  return old.some(({ replica, count }) => count <= floorOf(floors, replica))
}

function unknownValues(ours: RecordState, theirs: RecordState): Version[] {
  return theirs.alive.filter((version) => 'value' in version.value && !includesDot(ours.context, version))
}

/** A stored version settles the question: a later one wins anyway, and an earlier value would have been deleted too. */
function mayHaveLost({ value: { at } }: Version, ours: RecordState, prunedUntilMs: number): boolean {
  return (
    decodeHlcTimestamp(at).wallMs <= prunedUntilMs &&
    !ours.alive.some(({ value }) => 'value' in value || value.at > at)
  )
}

function timeOf(count: number): number {
  return Math.floor(count / 1_000)
}
