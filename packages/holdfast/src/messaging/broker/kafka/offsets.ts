import type { Cluster } from './cluster.ts'
import type { KafkaPosition } from './reader.ts'

/** A partition that a group reads. `group` and `topic` are the names on the server, including the prefix. */
export interface GroupPartition {
  readonly group: string
  readonly topic: string
  readonly partition: number
}

export interface OffsetProgress extends KafkaPosition {
  /** Records below this offset were delivered to a subscriber. */
  readonly delivered: bigint
}

/** Returns the group's committed position, or undefined if the group is new or its offset was deleted. */
export async function readProgress(
  cluster: Cluster,
  { group, topic, partition }: GroupPartition,
): Promise<OffsetProgress | undefined> {
  const groups = [{ groupId: group, topics: [{ name: topic, partitionIndexes: [partition] }] }]
  const reply = await cluster.askCoordinator(group, 'offsetFetchV8', groups, false)
  const { committedOffset: offset, metadata } = reply.groups[0].topics[0].partitions[0]
  if (offset < 0n) return undefined
  const [, anchor, delivered = 0] = /^holdfast (\S+) (\d+)$/.exec(metadata ?? '') ?? []
  return { offset, anchor, delivered: BigInt(delivered) }
}

/**
 * Commits an offset without joining the group. A late commit by a replaced subscriber can cause duplicates,
 * but cannot lose messages.
 */
export async function commitProgress(
  cluster: Cluster,
  { group, topic, partition }: GroupPartition,
  { offset, anchor, delivered }: OffsetProgress,
): Promise<void> {
  const partitions = [
    {
      partitionIndex: partition,
      committedOffset: offset,
      committedLeaderEpoch: -1,
      committedMetadata: `holdfast ${anchor} ${delivered}`,
    },
  ]
  await cluster.askCoordinator(group, 'offsetCommitV8', group, -1, '', null, [{ name: topic, partitions }])
}
