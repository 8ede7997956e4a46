import type { Message } from '../broker.ts'
import { encodeName } from '../names.ts'
import { partitionOfMessage } from '../partition.ts'
import type { NatsStreamInfo } from './nats-client.ts'

/** Converts a name to a valid stream name. A valid name stays unchanged, and others are escaped with `=`. */
export function streamName(name: string): string {
  return /^[^\s\p{C}.*>/\\=]+$/u.test(name) && Buffer.byteLength(name) <= 200 ? name : encodeName(name, 200)
}

export interface StreamLayout {
  readonly partitions: number
  /** The subject of each partition. Undefined if the whole stream is one partition. */
  readonly partitionSubjects: readonly string[] | undefined
  readonly firstSubject: string
  readonly isWorkQueue: boolean
}

/**
 * A stream whose subjects are `X.0` to `X.n` has one partition per subject. Any other stream is treated as a
 * single partition.
 */
export function layoutOfStream({ config: { subjects = [], retention } }: NatsStreamInfo): StreamLayout {
  const [firstSubject = ''] = subjects
  const numbered = subjects.map((_, partition) => firstSubject.replace(/\.\d+$/, `.${partition}`))
  const given = new Set(subjects)
  const isPartitioned = /^[^*>]+\.\d+$/.test(firstSubject) && numbered.every((subject) => given.has(subject))
  return {
    partitions: isPartitioned ? subjects.length : 1,
    partitionSubjects: isPartitioned ? numbered : undefined,
    firstSubject,
    isWorkQueue: retention === 'workqueue',
  }
}

/**
 * Returns the subject to publish to. For a partitioned stream, that is the subject of the key's partition.
 * Otherwise it is the stream's first subject, with any wildcards replaced by the key.
 */
export function subjectOf(
  { partitionSubjects, partitions, firstSubject }: StreamLayout,
  message: Message,
): string {
  return (
    partitionSubjects?.[partitionOfMessage(message, partitions)] ??
    firstSubject.replace(/[*>]/g, () => encodeName(message.key || '_', 200))
  )
}

/** Returns the name for a new consumer. The suffix `unique` distinguishes it from earlier consumers. */
export function consumerName(group: string, partition: number, unique: string): string {
  return `${encodeName(group, 120)}_${partition}_${unique}`
}

/** Replaces the unique suffix of a consumer's name. Returns undefined if another program chose the name. */
export function successorOf(name: string, unique: string): string | undefined {
  const [, start] = /^(.*_\d+_)[0-9a-f]{16}$/.exec(name) ?? []
  return start === undefined ? undefined : start + unique
}

/** Returns undefined if the consumer does not belong to the group. */
export function partitionOfConsumer(name: string, group: string): number | undefined {
  // Parse from the right, because a group name such as `mail_1` seems to end in a partition number.
  const [, found, partition] = /^(.*)_(\d+)_[0-9a-f]{16}$/.exec(name) ?? []
  return found === encodeName(group, 120) ? Number(partition) : undefined
}
