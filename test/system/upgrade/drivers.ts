/** Opens the broker or the lock server that a URL names, with the public API. */
import type { HoldfastOptions } from 'holdfast'
import type { LockEngine } from 'holdfast/adapter'

export type LockServer = { readonly kind: 'Redis' | 'etcd' | 'ZooKeeper'; readonly url: string }

/** By default, an operator creates the topics. */
const OPTIONS = { createTopics: true }

export async function brokerAt(url: string): Promise<HoldfastOptions['broker']> {
  if (url.startsWith('amqp:')) {
    const { Connection } = await import('rabbitmq-client')
    const { rabbitmqBroker } = await import('holdfast/rabbitmq')
    return () => rabbitmqBroker(() => new Connection(url), OPTIONS)
  }
  if (url.startsWith('nats:')) {
    const { connect, headers } = await import('@nats-io/transport-node')
    const { jetstream } = await import('@nats-io/jetstream')
    const { natsBroker } = await import('holdfast/nats')
    const connection = await connect({ servers: url })
    return () => natsBroker({ jetstream: jetstream(connection), headers }, OPTIONS)
  }
  const driver = await import('@platformatic/kafka')
  const { kafkaBroker } = await import('holdfast/kafka')
  return () => kafkaBroker(driver, { ...OPTIONS, bootstrapBrokers: url.slice('kafka://'.length).split(',') })
}

export async function lockEngineAt({ kind, url }: LockServer): Promise<LockEngine> {
  if (kind === 'Redis') {
    const { Redis } = await import('ioredis')
    const { redisLocks } = await import('holdfast/redis')
    return redisLocks(new Redis(url))
  }
  if (kind === 'etcd') {
    const { Etcd3 } = await import('etcd3')
    const { etcdLocks } = await import('holdfast/etcd')
    return etcdLocks(new Etcd3({ hosts: url }))
  }
  const { default: zookeeper } = await import('node-zookeeper-client')
  const { zookeeperLocks } = await import('holdfast/zookeeper')
  return zookeeperLocks(() => zookeeper.createClient(url))
}
