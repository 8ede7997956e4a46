import { hash } from 'node:crypto'
import { encodeName } from '../names.ts'
import type { RabbitChannelLike } from './rabbitmq-client.ts'

/**
 * The arguments of every queue that Holdfast creates. Never change them: RabbitMQ refuses to redeclare a queue with different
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
 * Returns the default queue name, `EXCHANGE:GROUP`, within RabbitMQ's limit of 255 bytes. Colons in either
 * name are encoded, so two pairs cannot collide.
 */
export function defaultQueue(exchange: string, group: string): string {
  return `${encodeName(exchange, 160, '.')}:${encodeName(group, 90, '.')}`
}

/** The queues that say which store reads a group's default queue. See owner.ts. */
export interface MarkQueues {
  readonly owner: string
  readonly counter: string
}

export function markQueues(exchange: string, group: string): MarkQueues {
  const owner = `${encodeName(exchange, 160, '.')}:${encodeName(group, 88, '.')}:owner`
  // The name is short, but begins and ends like the other one, because permissions are patterns of names.
  return { owner, counter: `${owner.slice(0, 40)}:${hash('sha256', owner).slice(0, 16)}:owner` }
}

/** Creates a queue that receives all messages of a topic or fanout exchange. */
export async function declareQueue(
  channel: RabbitChannelLike,
  exchange: string,
  queue: string,
): Promise<void> {
  await channel.queueDeclare({ queue, durable: true, arguments: ARGUMENTS })
  await channel.queueBind({ queue, exchange, routingKey: '#' })
}
