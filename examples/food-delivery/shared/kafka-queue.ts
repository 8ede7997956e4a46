import { kafkaBroker } from 'holdfast/kafka'
import type { Queue } from './queue.ts'

export interface KafkaAddress {
  readonly bootstrapBrokers: string[]
  /** A unique prefix for the topics and consumer groups of one run. */
  readonly prefix: string
}

const TOPICS = ['orders', 'dispatch', 'answers', 'tickets']

export async function openKafkaQueue(address: KafkaAddress): Promise<Queue & { declare(): Promise<void> }> {
  const { Connection } = await import('@platformatic/kafka')
  const apis = await import('@platformatic/kafka/apis')
  const broker = kafkaBroker({ Connection, ...apis }, { ...address, partitions: 4 })
  return {
    broker,
    async declare() {
      await Promise.all(TOPICS.map((topic) => broker.declare({ topic })))
    },
    async unread(group) {
      const backlogs = await Promise.all(TOPICS.map((topic) => broker.backlog({ topic, group })))
      return backlogs.reduce((sum, backlog) => sum + backlog)
    },
    close: () => broker.close(),
  }
}

/**
 * Creates the topics of a run, runs `work`, and deletes the topics. Kafka then also deletes the offsets of
 * their consumer groups.
 */
export async function withTopics<T>(address: KafkaAddress, work: () => Promise<T>): Promise<T> {
  const queue = await openKafkaQueue(address)
  await queue.declare().finally(queue.close)
  try {
    return await work()
  } finally {
    const { Admin } = await import('@platformatic/kafka')
    const admin = new Admin({ clientId: 'holdfast-demo', bootstrapBrokers: address.bootstrapBrokers })
    await admin
      .deleteTopics({ topics: TOPICS.map((topic) => `${address.prefix}.${topic}`) })
      .finally(() => admin.close())
  }
}
