import { encodeName } from '../names.ts'

/** Builds the names of exchanges and queues, within RabbitMQ's limit of 255 bytes. */
export interface RabbitNames {
  exchange(topic: string): string
  /** Encodes the number of partitions as an exchange name. `declareTopic` explains why. */
  partitions(topic: string, partitions: number): string
  queue(topic: string, group: string, partition: number): string
}

export function rabbitNames(prefix: string): RabbitNames {
  // Colons separate the parts of a name. Colons inside a part are encoded, so names cannot collide.
  const topicName = (topic: string): string => encodeName(topic, 100, '.')
  return {
    exchange: (topic) => `${prefix}:${topicName(topic)}`,
    partitions: (topic, partitions) => `${prefix}:${topicName(topic)}:${partitions}`,
    queue: (topic, group, partition) =>
      `${prefix}:${topicName(topic)}:${encodeName(group, 90, '.')}:${partition}`,
  }
}
