import { partitionCountMismatch } from '../check.ts'
import type { RabbitNames } from './names.ts'
import type { RabbitChannelLike } from './rabbitmq-client.ts'

/**
 * The arguments of every queue. Never change them: RabbitMQ refuses to redeclare a queue with different
 * arguments.
 *
 * - Quorum queues are replicated and stored on disk.
 * - With a single active consumer, a new consumer waits until the previous consumer's channel is closed. A
 *   frozen process and its replacement therefore never share a partition.
 * - The delivery limit is practically infinite. By default RabbitMQ 4 deletes a message after 20 deliveries,
 *   but only the inbox may decide that a message is a dead letter.
 */
const ARGUMENTS = {
  'x-queue-type': 'quorum',
  'x-single-active-consumer': true,
  'x-delivery-limit': 1_000_000_000,
} as const

/**
 * Creates the exchange of a topic, or checks the existing one.
 *
 * All publishers and consumers must use the same number of partitions. When an exchange is redeclared,
 * RabbitMQ compares only one argument, `alternate-exchange`, so the number is encoded in that name. The
 * alternate exchange does not exist. RabbitMQ ignores it and returns unroutable messages as usual.
 * @throws CONFIG_INVALID if the topic has a different number of partitions. RabbitMQ also closes the channel.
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
    throw partitionCountMismatch('rabbitmq', topic, partitions, { cause: error })
  }
}

/** Creates the topic's exchange and the group's queues, unless they exist. */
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
