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
  /** Identifies the store that committed the position (store-mark.ts). */
  readonly mark: string | undefined
}

/** Returns the group's committed position, or undefined if the group is new or its offset was deleted. */
export async function readProgress(
  cluster: Cluster,
  place: GroupPartition,
): Promise<OffsetProgress | undefined> {
  return (await readProgresses(cluster, place, [place.partition]))[0]
}

/** Like `readProgress`, but reads several partitions in one request. */
export async function readProgresses(
  cluster: Cluster,
  { group, topic }: Omit<GroupPartition, 'partition'>,
  partitionIndexes: readonly number[],
): Promise<(OffsetProgress | undefined)[]> {
  const groups = [{ groupId: group, topics: [{ name: topic, partitionIndexes }] }]
  const reply = await cluster.askCoordinator(group, 'offsetFetchV8', groups, false)
  const found = new Map<number, OffsetProgress>()
  for (const { partitionIndex, committedOffset: offset, metadata } of reply.groups[0].topics[0].partitions) {
    const [, anchor, delivered = 0, mark] = /^holdfast (\S+) (\d+)(?: (\S+))?$/.exec(metadata ?? '') ?? []
    if (offset >= 0n) found.set(partitionIndex, { offset, anchor, delivered: BigInt(delivered), mark })
  }
  return partitionIndexes.map((partition) => found.get(partition))
}

/**
 * Commits an offset without joining the group. A late commit by a replaced subscriber can cause duplicates,
 * but cannot lose messages.
 */
export async function commitProgress(
  cluster: Cluster,
  { group, topic, partition }: GroupPartition,
  { offset, anchor, delivered, mark }: OffsetProgress,
): Promise<void> {
  const partitions = [
    {
      partitionIndex: partition,
      committedOffset: offset,
      committedLeaderEpoch: -1,
      committedMetadata: `holdfast ${anchor} ${delivered}${mark === undefined ? '' : ` ${mark}`}`,
    },
  ]
  await cluster.askCoordinator(group, 'offsetCommitV8', group, -1, '', null, [{ name: topic, partitions }])
}
