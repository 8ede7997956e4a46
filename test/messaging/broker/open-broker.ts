/** Opens the broker named by a URL, for the tests and for the processes that they start. */

import { storeQueue } from '#support/message-engines'
import type { Log } from '../../../src/core/diagnostics/log.ts'
import type { Broker } from '../../../src/messaging/broker/broker.ts'
import { openStore } from './store-queue-stores.ts'

export interface OpenBroker {
  readonly broker: Broker
  /** Closes the store or the connection, which the broker leaves open. */
  close(): Promise<void>
}

/** The existing queues that consumers of a topic read on RabbitMQ. */
export const foreignQueues = new Map<string, string[]>()

export async function openBroker(
  url: string,
  {
    createTopics = true,
    ...options
  }: { readonly partitions?: number; readonly log?: Log; readonly createTopics?: boolean } = {},
): Promise<OpenBroker> {
  const given = { publishTimeoutMs: 3_000, ...options }
  if (url.startsWith('amqp:')) {
    const [{ Connection }, { rabbitmqBroker }] = await Promise.all([
      import('rabbitmq-client'),
      import('../../../src/messaging/broker/rabbitmq/index.ts'),
    ])
    const connect = () => new Connection({ url, retryLow: 50, retryHigh: 500, heartbeat: 10 })
    const { partitions: _, ...own } = given
    const queues = ({ topic }: { topic: string }) => foreignQueues.get(topic)
    const broker = rabbitmqBroker(connect, { ...own, createTopics, queues })
    return { broker, close: () => broker.close() }
  }
  if (url.startsWith('nats:')) {
    const [{ connect, headers }, { jetstream }, { natsBroker }] = await Promise.all([
      import('@nats-io/transport-node'),
      import('@nats-io/jetstream'),
      import('../../../src/messaging/broker/nats/index.ts'),
    ])
    const connection = await connect({ servers: url, maxReconnectAttempts: -1, reconnectTimeWait: 50 })
    const broker = natsBroker({ jetstream: jetstream(connection), headers }, { ...given, createTopics })
    return { broker, close: () => connection.close() }
  }
  if (url.startsWith('kafka:')) {
    const [driver, { kafkaBroker }] = await Promise.all([
      import('./kafka/driver.ts'),
      import('../../../src/messaging/broker/kafka/index.ts'),
    ])
    const broker = kafkaBroker(driver, {
      ...options,
      createTopics,
      bootstrapBrokers: url.slice('kafka://'.length).split(','),
    })
    return { broker, close: () => broker.close() }
  }
  const { store, close } = openStore(url)
  return { broker: storeQueue(store, given), close }
}
