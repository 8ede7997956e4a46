import type { Broker, Delivery, Message, Subscription } from '../../../src/messaging/broker/broker.ts'
import { partitionOf } from '../../../src/messaging/broker/partition.ts'
import { range } from './messages.ts'
import { sleep, WAIT_MS, waitUntil } from './wait.ts'

export interface TopicReader {
  /** The first subscription of each partition. */
  readonly subscriptions: readonly Subscription[]
  readonly deliveries: readonly Delivery[]
  readonly messages: readonly Message[]
  /** Waits for this many deliveries, duplicates included. */
  until(count: number): Promise<void>
  /** Waits until all given messages have been delivered. */
  untilAll(messages: readonly Message[]): Promise<void>
  close(): Promise<void>
}

export async function readAll(broker: Broker, topic: string, group: string): Promise<TopicReader> {
  return read(broker, topic, group, range(await broker.partitionsOf({ topic, group })), {})
}

export async function partitionOfKey(broker: Broker, topic: string, key: string): Promise<number> {
  const partitions = await broker.partitionsOf({ topic, group: 'g' })
  return broker.partitionOfKey?.(key, partitions) ?? partitionOf(key, partitions)
}

export async function readPartition(
  broker: Broker,
  topic: string,
  group: string,
  partition: number,
  options: { settle?: boolean; prefetch?: number } = {},
): Promise<TopicReader> {
  return read(broker, topic, group, [partition], options)
}

async function read(
  broker: Broker,
  topic: string,
  group: string,
  partitions: readonly number[],
  { settle = true, prefetch = 50 }: { settle?: boolean; prefetch?: number },
): Promise<TopicReader> {
  const deliveries: Delivery[] = []
  const stop = new AbortController()
  const subscribe = (partition: number): Promise<Subscription> =>
    broker.subscribe({ topic, group, partition, prefetch }, (delivery) => {
      deliveries.push(delivery)
      if (settle) delivery.ack()
    })
  const subscriptions = await Promise.all(partitions.map(subscribe))
  const reading = subscriptions.map((first, i) =>
    keepSubscribed(first, () => subscribe(partitions[i] as number), stop.signal),
  )
  return {
    subscriptions,
    deliveries,
    get messages() {
      return deliveries.map((d) => d.message)
    },
    until: (count) =>
      waitUntil(
        () => deliveries.length >= count,
        () => `${count} deliveries, got ${deliveries.length}`,
      ),
    untilAll: (wanted) => {
      const missing = () => {
        const ids = new Set(deliveries.map((d) => d.message.id))
        return wanted.filter((m) => !ids.has(m.id))
      }
      return waitUntil(
        () => missing().length === 0,
        () => `every message, ${missing().length} are missing`,
      )
    },
    close: async () => {
      stop.abort()
      await Promise.all(reading)
    },
  }
}

/**
 * Resubscribes whenever the subscription is lost, like a consumer. Closes the subscription and resolves when
 * `signal` is aborted.
 */
async function keepSubscribed(
  first: Subscription,
  subscribe: () => Promise<Subscription>,
  signal: AbortSignal,
): Promise<void> {
  let subscription: Subscription | undefined = first
  const stopped = new Promise<void>((resolve) => signal.addEventListener('abort', () => resolve()))
  while (subscription !== undefined) {
    const isLost = await Promise.race([
      subscription.done.then(
        () => false,
        () => true,
      ),
      stopped.then(() => false),
    ])
    await subscription.close()
    if (!isLost) return
    subscription = undefined
    for (const endMs = performance.now() + WAIT_MS; subscription === undefined && !signal.aborted;) {
      try {
        subscription = await subscribe()
      } catch (error) {
        if ((error as { code?: string }).code === 'BROKER_CLOSED' || performance.now() > endMs) return
        await sleep(50)
      }
    }
  }
}
