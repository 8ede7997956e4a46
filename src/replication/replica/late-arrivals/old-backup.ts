/**
 * Recognizes deleted versions that a peer has got back from a backup, after this store has pruned their tombstones.
 *
 * Such a version looks like a new one, and discarding a new version would be worse than keeping a deleted one. So three
 * things must all hold:
 * 1. The peer has gone back in time: it once had our writes up to a later time than it now reports.
 * 2. We have pruned a write of the same member with a count that is at least as high.
 * 3. We have that member's writes for as long as it has ours. Pruning waited for the latter, so we had the version.
 *
 * If we no longer know such a version, it was deleted. We merge the record's vector without it, which deletes it at
 * the peer too, but leaves any concurrent write alone. Times travel as ages, as in progress.ts.
 */
import type { Store } from '../../../store/store.ts'
import type { Dot, ReplicaId } from '../../crdt/index.ts'
import { readFloors, readPeers } from '../members.ts'
import type { SentState } from '../peer-link.ts'
import { PRUNE_MARGIN_MS } from '../prune.ts'
import { floorOf, memberOf } from '../writer-name.ts'

/** Covers slow transactions and requests. A tombstone is kept for twice as long. */
export const AGE_MARGIN_MS = PRUNE_MARGIN_MS / 2

/** Returns a test for the versions of this page that the store has had before. Undefined unless the peer was restored. */
export async function recognizeOldBackup(
  store: Store,
  { id, peer }: { id: ReplicaId; peer: ReplicaId },
  states: readonly SentState[],
): Promise<((dot: Dot) => boolean) | undefined> {
  const reportedMs = states[0]?.[4]
  if (reportedMs === undefined) return undefined
  const peers = await readPeers(store)
  const hasOursAgoMs = peers.find(({ replica }) => replica === peer)?.hasOursAgoMs
  if (reportedMs <= (hasOursAgoMs ?? Infinity) + AGE_MARGIN_MS) return undefined
  const floors = await readFloors(store)
  const pulled = peers.filter(
    (one) => (one.pulledAgoMs ?? Infinity) <= (one.hasOursAgoMs ?? 0) + AGE_MARGIN_MS,
  )
  const complete = new Set([id, ...pulled.map(({ replica }) => replica)])
  return ({ replica, count }) => complete.has(memberOf(replica)) && count <= floorOf(floors, replica)
}
