import { readBacklog } from '../../messaging/outbox/publish-statements.ts'
import type { Store } from '../../store/store.ts'
import type { ReplicaId } from '../crdt/index.ts'
import { countConflicts } from './conflicts.ts'
import { type PeerStatus, readMembership, readPeers } from './members.ts'
import { outboxName } from './message.ts'
import { countRecords, type RecordCounts } from './record-rows.ts'

export interface Staleness {
  /** The status of each other member. Also lists known non-members, such as retired replicas. */
  readonly peers: readonly PeerStatus[]
  /**
   * How far local reads can lag behind. For example, 5,000 means that all writes older than five seconds have
   * arrived. The number grows while a member is unreachable. It is null until this replica has caught up
   * with every other member, directly or through others.
   */
  readonly staleMs: number | null
}

export interface ReplicaStatus extends RecordCounts, Staleness {
  readonly replica: ReplicaId
  readonly conflicts: number
  /** The number of changes that have not reached the broker yet, and the age of the oldest change. */
  readonly outbox: { readonly backlog: number; readonly oldestAgeMs: number }
}

export async function readStaleness(
  store: Store,
  { id, members }: { id: ReplicaId; members: readonly ReplicaId[] },
): Promise<Staleness> {
  const found = await readPeers(store)
  const known = new Map(found.map(({ hasOursAtMs: _, hasAllAgoMs: __, ...peer }) => [peer.replica, peer]))
  for (const replica of members) {
    if (replica === id || known.has(replica)) continue
    known.set(replica, { replica, heardAgoMs: null, pulledAgoMs: null, hasOursAgoMs: null })
  }
  const peers = [...known.values()].sort((a, b) => (a.replica < b.replica ? -1 : 1))
  const others = peers
    .filter(({ replica }) => members.includes(replica))
    .map(({ pulledAgoMs }) => pulledAgoMs)
  return { peers, staleMs: others.includes(null) ? null : Math.max(0, ...(others as number[])) }
}

/** Reads the replica's status from the store alone, or returns undefined if the store is not a replica. */
export async function readReplicaStatus(store: Store): Promise<ReplicaStatus | undefined> {
  const known = await readMembership(store)
  return known && collectReplicaStatus(store, known)
}

export async function collectReplicaStatus(
  store: Store,
  { id, members, set }: { id: ReplicaId; members: readonly ReplicaId[]; set: string },
): Promise<ReplicaStatus> {
  return {
    replica: id,
    ...(await readStaleness(store, { id, members })),
    ...(await countRecords(store)),
    conflicts: await countConflicts(store),
    outbox: await readBacklog(store, outboxName(set)),
  }
}
