import { otherPartitions } from '../check.ts'
import type { RabbitNames } from './names.ts'
import type { RabbitChannelLike } from './rabbitmq-client.ts'

/**
 * The settings of every queue. They never change, because RabbitMQ refuses to declare a queue again with other settings.
 *
 * - Quorum queues are replicated and stored on disk.
 * - With a single active consumer, a successor waits until its predecessor's channel is gone. A stopped process
 *   therefore cannot share a partition.
 * - The delivery limit is unreachable: RabbitMQ 4 otherwise deletes a message after 20 deliveries, and only the consumer
 *   decides which messages become dead letters.
 */
const ARGUMENTS = {
  'x-queue-type': 'quorum',
  'x-single-active-consumer': true,
  'x-delivery-limit': 1_000_000_000,
} as const

/**
 * Creates the exchange of a topic, or checks the existing one.
 *
 * All publishers and consumers must agree on the number of partitions. So the exchange stores it, in the only argument
 * that RabbitMQ compares when an exchange is declared again: the name of an alternate exchange, which does not exist.
 * RabbitMQ ignores a missing alternate exchange, and returns unroutable messages as usual.
 * @throws CONFIG_INVALID if the topic has another number of partitions. RabbitMQ closes the channel then
 */
export async function declareTopic(
  channel: RabbitChannelLike,
  names: RabbitNames,
  { topic, partitions }: { readonly topic: string; readonly partitions: number },
): Promise<void> {
  const agreed = { 'alternate-exchange': names.partitions(topic, partitions) }
  try {
    await channel.exchangeDeclare({
      exchange: names.exchange(topic),
      type: 'direct',
      durable: true,
      arguments: agreed,
    })
  } catch (error) {
    const { code, message } = error as { code?: string; message?: string }
    if (code !== 'PRECONDITION_FAILED' || !message?.includes('alternate-exchange')) throw error
    throw otherPartitions('rabbitmq', topic, partitions, { cause: error })
  }
}

/** Creates the exchange of a topic and the queues of a group for all partitions. Has no effect if they exist. */
export async function declareGroup(
  channel: RabbitChannelLike,
  names: RabbitNames,
  { topic, group, partitions }: { topic: string; group: string; partitions: number },
): Promise<void> {
  await declareTopic(channel, names, { topic, partitions })
  const exchange = names.exchange(topic)
  for (let partition = 0; partition < partitions; partition++) {
    const queue = names.queue(topic, group, partition)
    await channel.queueDeclare({ queue, durable: true, arguments: ARGUMENTS })
    await channel.queueBind({ queue, exchange, routingKey: String(partition) })
  }
}
