import { encodeName } from '../names.ts'

/**
 * Builds the names of streams, subjects and consumers. Dots in topics are encoded, because they separate the
 * tokens of a subject.
 *
 * Each subject contains the topic's number of partitions. This forces all processes to use the same number:
 * `partitionsOf` reads it from the stream, and the server rejects subjects with a different number.
 */
export interface NatsNames {
  stream(topic: string): string
  /** Returns the wildcard subject that matches all partitions of a topic. */
  subjects(topic: string, partitions: number): string
  subject(topic: string, partitions: number, partition: number): string
  /** Reads the number of partitions from a stream's subjects. Returns undefined for other formats. */
  partitionsOf(subjects: readonly string[]): number | undefined
  /** Returns the name for a new consumer. The suffix `unique` distinguishes it from earlier consumers. */
  consumer(group: string, partition: number, unique: string): string
  /** Replaces the unique suffix of a consumer's name. Returns undefined if another program chose the name. */
  successorOf(name: string, unique: string): string | undefined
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
      // Parse from the right, because a group name such as `mail_1` seems to end in a partition number.
      const [, found, of] = /^(.*)_(\d+)_[0-9a-f]+$/.exec(name) ?? []
      return found === encodeName(group, 120) && of === String(partition)
    },
  }
}
