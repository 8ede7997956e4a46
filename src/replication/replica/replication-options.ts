import * as v from 'valibot'
import { checkArguments, hasMethods, isObject } from '../../core/validation/arguments.ts'
import {
  ageMs,
  count,
  durationMs,
  functionOf,
  resolveOptions,
  valueThat,
} from '../../core/validation/option-schemas.ts'
import type { Broker } from '../../messaging/broker/broker.ts'
import { leaseTtlMs } from '../../primitives/lease/acquire.ts'
import type { ReplicaId } from '../crdt/index.ts'
import type { PeerLink } from './peer-link.ts'
import type { ResolvedReplica } from './replica-options.ts'

const ReplicationOptions = v.object({
  /**
   * Returns a broker, which delivers changes sooner than the next exchange. It does not replace exchanges, so the members
   * still need `peers`. If the promise rejects, the function is called again later. Default: none.
   */
  broker: v.optional(functionOf<() => Broker | PromiseLike<Broker>>()),
  /**
   * Links to the members that this replica calls. An exchange works in both directions, so each pair of members
   * needs at most one link, and a member that is only called needs none. Default: none.
   */
  peers: v.optional(
    valueThat<Readonly<Record<ReplicaId, PeerLink>>>(
      'an object',
      (value) => isObject('peers', value) === true,
    ),
    {},
  ),
  /** The average time between two exchanges with a peer. Use the same value at all members. Default 10,000. */
  pullIntervalMs: v.optional(durationMs(), 10_000),
  /**
   * How long an exchange waits for each response from the peer. An exchange that makes progress has no limit.
   * Default 300,000.
   */
  pullTimeoutMs: v.optional(durationMs(), 300_000),
  /** The time between two heartbeats over the broker. Default 5,000. */
  heartbeatIntervalMs: v.optional(durationMs(), 5_000),
  /**
   * Prevents a late message from restoring a deleted record. Deletions are remembered at least this long, and
   * older messages cannot create a record. Use the same value at all members. Default: one day.
   */
  maxMessageAgeMs: v.optional(ageMs, 86_400_000),
  /** How many messages each process merges at the same time. Default 16. */
  concurrencyPerWorker: v.optional(count(1, 10_000), 16),
  /**
   * The lease duration of the relay and the consumer. If a process crashes, another process can take over its
   * work after this time. Default 10,000.
   */
  ttlMs: v.optional(leaseTtlMs, 10_000),
})
export type ReplicationOptions = v.InferInput<typeof ReplicationOptions>

export type ResolvedReplication = v.InferOutput<typeof ReplicationOptions>

/** @throws CONFIG_INVALID */
export function resolveReplicationOptions(
  given: ReplicationOptions,
  { id, members }: ResolvedReplica,
): ResolvedReplication {
  const options = resolveOptions('replica.replication', ReplicationOptions, given)
  const peers = Object.entries(options.peers)
  checkArguments(
    'replica.replication',
    ...peers.flatMap(([peer, link]) => [
      (peer !== id && members.includes(peer)) ||
        `peers contains "${peer}", but a peer must be listed in members and cannot be this replica`,
      hasMethods(`peers["${peer}"]`, link, 'a PeerLink', 'ask'),
    ]),
  )
  return options
}
