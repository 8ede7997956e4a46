/** The queue's store is restored to an earlier state while publishers and consumers keep running. */

import { afterEach, beforeEach, describe, expect, it } from 'vitest'
import { keepState } from '#support/go-back'
import { storeQueue } from '#support/message-engines'
import { until } from '#support/wait'
import { silentLog } from '../../../src/core/diagnostics/log.ts'
import type { Delivery, Message } from '../../../src/messaging/broker/broker.ts'
import type { QueueOptions } from '../../../src/messaging/queue/store-queue.ts'
import { sql } from '../../../src/store/sql/sql.ts'
import type { Store } from '../../../src/store/store.ts'
import { queueDatabases } from './store-queue-databases.ts'
import { migrateQueue, openStore } from './store-queue-stores.ts'

const { signal } = new AbortController()

describe.each(Object.entries(queueDatabases))('store queue on %s after a restore', (kind, make) => {
  let url: string
  const cleanups: (() => Promise<unknown>)[] = []

  beforeEach(async () => {
    const made = await make()
    url = made.url
    cleanups.push(made.remove)
    await migrateQueue(url)
  })
  afterEach(async () => {
    for (const end of cleanups.splice(0)) await end()
  })

  function open(options: QueueOptions = {}, wrap = (store: Store) => store) {
    const { store, close } = openStore(url)
    const queue = storeQueue(wrap(store), { partitions: 1, log: silentLog, ...options })
    cleanups.unshift(() => queue.close().then(close, close))
    return queue
  }

  /** Publishes `count` messages and retries, like a relay, until each is stored. */
  async function publish(queue: ReturnType<typeof open>, name: string, count: number): Promise<string[]> {
    const ids = Array.from({ length: count }, (_, i) => `${name}${i}`)
    for (const id of ids)
      await until(async () => (await queue.publish([message(id)], { signal }))[0]?.kind === 'stored')
    return ids
  }

  /** Subscribes, and resubscribes after each failure like a consumer. Returns the list of errors. */
  function consume(queue: ReturnType<typeof open>, onDelivery: (delivery: Delivery) => void) {
    let isStopped = false
    const losses: unknown[] = []
    const run = async (): Promise<void> => {
      while (!isStopped) {
        try {
          const subscription = await queue.subscribe(
            { topic: 't', group: 'g', partition: 0, prefetch: 100 },
            onDelivery,
          )
          await subscription.done
        } catch (error) {
          losses.push(error)
          await new Promise((resolve) => setTimeout(resolve, 20))
        }
      }
    }
    const running = run()
    cleanups.unshift(async () => {
      isStopped = true
      await queue.close()
      await running
    })
    return losses
  }

  it.each([
    ['smaller than', 20],
    ['equal to', 30],
    ['larger than', 50],
  ])('delivers all new messages if their number is %s the number lost', async (_title, count) => {
    const [publisher, consumer] = [open(), open()]
    const seen = new Set<string>()
    const losses = consume(consumer, (delivery) => {
      seen.add(delivery.message.id)
      delivery.ack()
    })
    const first = await publish(publisher, 'first', 10)
    await until(() => first.every((id) => seen.has(id)))
    const goBack = await keepState(url)
    const lost = await publish(publisher, 'lost', 30)
    await until(() => lost.every((id) => seen.has(id)))
    await until(async () => (await publisher.stats()).groups[0]?.backlog === 0)
    await goBack()
    const fresh = await publish(publisher, 'fresh', count)
    await until(() => fresh.every((id) => seen.has(id)), { what: 'the new messages' })
    expect(losses.length).toBeGreaterThan(0)
  })

  if (kind === 'PostgreSQL')
    it("discards an acknowledgment after a failover, because the handler's commit may have been lost", async () => {
      const queue = open({ minPollIntervalMs: 60_000, maxPollIntervalMs: 60_000 })
      await publish(queue, 'first', 1)
      const seen: Delivery[] = []
      const subscription = await queue.subscribe(
        { topic: 't', group: 'g', partition: 0, prefetch: 10 },
        (one) => void seen.push(one),
      )
      subscription.done.catch(() => {}) // it fails if it notices the change first
      const delivery = await until(() => seen[0])
      const { store, close } = openStore(url)
      // Simulate a failover: the queue cannot tell a rewritten table from a new server.
      await store.execute('cluster holdfast_queue_pending using holdfast_queue_pending_pkey').finally(close)
      delivery.ack()
      await subscription.close()
      expect((await queue.stats()).groups[0]?.backlog).toBe(1)
    })

  it('does not acknowledge new messages in place of messages that it has lost', async () => {
    const [publisher, consumer] = [open(), open({ ackIntervalMs: 2_000 })]
    await publish(publisher, 'first', 1)
    await publisher.declare({ topic: 't', group: 'g' })
    const goBack = await keepState(url)
    const lost = await publish(publisher, 'lost', 5)
    const seen = new Set<string>()
    consume(consumer, (delivery) => {
      seen.add(delivery.message.id)
      delivery.ack()
    })
    await until(() => lost.every((id) => seen.has(id)))
    await goBack()
    const fresh = await publish(publisher, 'fresh', 5)
    await until(() => fresh.every((id) => seen.has(id)), { what: 'the new messages' })
  })

  it("does not skip new messages, even if their offsets have already passed the subscription's old position", async () => {
    const [publisher, consumer] = [open(), open({ ackIntervalMs: 600_000 })]
    await publisher.declare({ topic: 't', group: 'g' })
    const goBack = await keepState(url)
    // These messages reach the consumer's prefetch limit, so the consumer stops reading.
    await publish(publisher, 'lost', 100)
    const held: Delivery[] = []
    consume(consumer, (delivery) => held.push(delivery))
    await until(() => held.length === 100)
    await goBack()
    await publish(publisher, 'fresh', 101)
    for (const { ack } of held) ack()
    expect((await until(() => held[100])).message.id).toBe('fresh0')
  })

  it('does not apply an acknowledgment from before the restore to a consumer group that was created after it', async () => {
    const [publisher, consumer] = [open(), open({ ackIntervalMs: 600_000 })]
    await publish(publisher, 'first', 1)
    const goBack = await keepState(url)
    const held: Delivery[] = []
    const subscription = await until(() =>
      consumer.subscribe({ topic: 't', group: 'g', partition: 0, prefetch: 1 }, (d) => held.push(d)),
    )
    const delivery = await until(() => held[0])
    await goBack()
    await until(() => publisher.declare({ topic: 't', group: 'other' }).then(() => true))
    delivery.ack()
    await subscription.close()
    expect((await publisher.stats()).groups).toMatchObject([{ group: 'other', backlog: 1 }])
  })

  it('does not prune new messages that reuse the offsets of lost ones', async () => {
    const publisher = open()
    await publisher.declare({ topic: 't', group: 'g' })
    const goBack = await keepState(url)
    await publish(publisher, 'lost', 5)
    const subscription = await publisher.subscribe(
      { topic: 't', group: 'g', partition: 0, prefetch: 5 },
      (d) => d.ack(),
    )
    await until(async () => (await publisher.stats()).groups[0]?.backlog === 0)
    await subscription.close()
    let fresh: string[] = []
    const sweeper = open({}, (store) => {
      // A day later, all messages have expired.
      Object.assign(store, { dialect: { ...store.dialect, nowMs: sql`(${store.dialect.nowMs} + 86400000)` } })
      const transaction = store.transaction.bind(store)
      store.transaction = async (work, options) => {
        if (!options?.readOnly) {
          await goBack()
          fresh = await publish(publisher, 'fresh', 5)
        }
        return transaction(work, options)
      }
      return store
    })
    expect(await sweeper.sweep()).toEqual({ removed: 0 })
    expect(fresh.length).toBe(5)
  })

  it('accepts one of two processes that create a topic with different partitions', async () => {
    const queues = [open({ partitions: 2 }), open({ partitions: 8 })]
    for (let i = 0; i < 20; i++) {
      const results = await Promise.allSettled(
        queues.map((queue) => queue.declare({ topic: `t${i}`, group: 'g' })),
      )
      expect(results.map(({ status }) => status).sort()).toEqual(['fulfilled', 'rejected'])
    }
  })

  it('does not publish to the wrong topic if another topic has reused its cached partition ids', async () => {
    const [early, late] = [open(), open()]
    const goBack = await keepState(url)
    await publish(early, 'lost', 1) // after the restore, topic u reuses this topic's partition ids
    await goBack()
    await until(async () => (await late.publish([message('other', 'u')], { signal }))[0]?.kind === 'stored')
    await publish(early, 'fresh', 1)
    const seen: string[] = []
    consume(early, (delivery) => {
      seen.push(delivery.message.id)
      delivery.ack()
    })
    await until(() => seen.length > 0)
    expect(seen).toEqual(['fresh0'])
  })
})

function message(id: string, topic = 't'): Message {
  return { id, topic, key: 'k', payload: '1', headers: {}, publishedAtMs: 0 }
}
