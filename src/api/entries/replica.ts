// holdfast/replica: records that several databases can write, and the values that merge their conflicts.

export type { ConsumerStats } from '../../messaging/inbox/consumer.ts'
export type { RelayStats } from '../../messaging/outbox/relay/stats.ts'
export * from '../../replication/crdt/index.ts'
export {
  type CollectionOptions,
  type Collections,
  defineCollection,
  type ValueOf,
} from '../../replication/replica/collection.ts'
export type { ConfirmOptions } from '../../replication/replica/confirm.ts'
export type {
  Conflict,
  ConflictDecision,
  ConflictFilter,
  ConflictSide,
} from '../../replication/replica/conflicts.ts'
export type { PullReport } from '../../replication/replica/exchange.ts'
export { handlePeerRequest } from '../../replication/replica/http/answer-peer.ts'
export { type HttpPeerOptions, httpPeer } from '../../replication/replica/http/http-peer.ts'
export type { ListedRecord, ListRecordsOptions, RecordPage } from '../../replication/replica/list.ts'
export type { PeerStatus } from '../../replication/replica/members.ts'
export type { PeerLink, PeerRequest } from '../../replication/replica/peer-link.ts'
export type { MergeFunction, MergePolicy, RecordVersion } from '../../replication/replica/policy.ts'
export type { FoundRecord, ReadOptions } from '../../replication/replica/read.ts'
export type { ReplicaOptions } from '../../replication/replica/replica-options.ts'
export type { ReplicationOptions } from '../../replication/replica/replication-options.ts'
export type { ReplicationStats } from '../../replication/replica/running.ts'
export type { ReplicaStatus, Staleness } from '../../replication/replica/status.ts'
export type { Change, UpdateOptions, WriteOptions } from '../../replication/replica/write.ts'
export { createReplica, type RecordReplica, type ReplicationDefinition } from '../replica.ts'
export type { ChangesTopic, RecordChanged } from '../replica-changes.ts'
