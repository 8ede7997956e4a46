import { encodeName } from '../names.ts'

/** Names on the server, each within RabbitMQ's limit of 255 bytes. */
export interface RabbitNames {
  exchange(topic: string): string
  /** Names the topic's number of partitions. No exchange has this name; see `topicExchange`. */
  partitions(topic: string, partitions: number): string
  queue(topic: string, group: string, partition: number): string
}

export function rabbitNames(prefix: string): RabbitNames {
  // Colons separate the parts and are encoded within them, so different topics, groups and partitions never share a name.
  const topicName = (topic: string): string => encodeName(topic, 100, '.')
  return {
    exchange: (topic) => `${prefix}:${topicName(topic)}`,
    partitions: (topic, partitions) => `${prefix}:${topicName(topic)}:${partitions}`,
    queue: (topic, group, partition) =>
      `${prefix}:${topicName(topic)}:${encodeName(group, 90, '.')}:${partition}`,
  }
}
