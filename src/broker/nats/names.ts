import { encodeName } from '../names.ts'

/**
 * Names on the server. A dot separates the tokens of a subject, so it is encoded in topics.
 *
 * Each subject contains the topic's number of partitions. The stream accepts only its own number, so all processes
 * agree on it: `partitionsOf` reads it from the stream, and the server refuses messages for any other number.
 */
export interface NatsNames {
  stream(topic: string): string
  /** Matches all partitions of a topic. */
  subjects(topic: string, partitions: number): string
  subject(topic: string, partitions: number, partition: number): string
  /** The number of partitions in a stream's subjects; undefined if another program created the stream. */
  partitionsOf(subjects: readonly string[]): number | undefined
  /** A name for a new consumer of the partition. `unique` makes it different from all others. */
  consumer(group: string, partition: number, unique: string): string
  /** Another name for the same group and partition; undefined if another program named the consumer. */
  successorOf(name: string, unique: string): string | undefined
  /** True if `consumer` returns such names for this group and partition. */
  isConsumerOf(name: string, group: string, partition: number): boolean
}

export function natsNames(prefix: string): NatsNames {
  const token = (topic: string): string => encodeName(topic, 120)
  return {
    stream: (topic) => `${prefix}_${token(topic)}`,
    subjects: (topic, partitions) => `${prefix}.${token(topic)}.${partitions}.*`,
    subject: (topic, partitions, partition) => `${prefix}.${token(topic)}.${partitions}.${partition}`,
    partitionsOf(subjects) {
      const [, partitions] = /\.(\d+)\.\*$/.exec(subjects[0] ?? '') ?? []
      return partitions === undefined ? undefined : Number(partitions)
    },
    consumer: (group, partition, unique) => `${encodeName(group, 120)}_${partition}_${unique}`,
    successorOf(name, unique) {
      const [, start] = /^(.*_\d+_)[0-9a-f]{16}$/.exec(name) ?? []
      return start === undefined ? undefined : start + unique
    },
    isConsumerOf(name, group, partition) {
      // Parsed from the right, because a group's name can itself end in `_1`.
      const [, found, of] = /^(.*)_(\d+)_[0-9a-f]+$/.exec(name) ?? []
      return found === encodeName(group, 120) && of === String(partition)
    },
  }
}
