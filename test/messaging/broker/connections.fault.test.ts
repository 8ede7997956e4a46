/** Broken connections to RabbitMQ and NATS. */

import { randomUUID } from 'node:crypto'
import { inspect } from 'node:util'
import { afterEach, expect, it } from 'vitest'
import { startConsumer } from '#support/message-engines'
import { describeWith, natsServer, rabbitmqServer } from '#support/servers'
import { type TcpProxy, tcpProxy } from '#support/tcp-proxy'
import { until } from '#support/wait'
import type { Log } from '../../../src/core/diagnostics/log.ts'
import { deferred } from '../../../src/core/time/deferred.ts'
import type { Broker, Delivery, Message, Subscription } from '../../../src/messaging/broker/broker.ts'
import { partitionOfKey } from '../../contracts/broker/read.ts'
import { applied, apply, stores } from '../inbox/stores.ts'
import { openBroker } from './open-broker.ts'
import { publishAll } from './publish-all.ts'

const servers = [
  { name: 'RabbitMQ', server: await rabbitmqServer() },
  { name: 'NATS JetStream', server: await natsServer() },
]
const neverAborted = { signal: new AbortController().signal }

for (const { name, server } of servers) {
  describeWith(server, `the adapter for ${name}`, (url) => {
    const cleanups: (() => Promise<unknown>)[] = []
    afterEach(async () => {
      for (const end of cleanups.splice(0)) await end()
    })

    async function open(options: Parameters<typeof openBroker>[1] = {}, at = url): Promise<Broker> {
      const { broker, close } = await openBroker(at, options)
      cleanups.unshift(() => broker.close(), close)
      return broker
    }

    async function openThroughProxy(log: Log): Promise<{ broker: Broker; proxy: TcpProxy; address: string }> {
      const { hostname, port } = new URL(url)
      const proxy = await tcpProxy({ target: { host: hostname, port: Number(port) } })
      cleanups.push(() => proxy.close())
      const given = new URL(url)
      given.host = `${proxy.host}:${proxy.port}`
      return { broker: await open({ log }, given.href), proxy, address: given.host }
    }

    it('ends a subscription when the connection breaks, and never exceeds the prefetch', async () => {
      const { log } = recordingLog()
      const { broker, proxy } = await openThroughProxy(log)
      const topic = randomUUID()
      const partition = await partitionOfKey(broker, topic, 'k')
      let held: Delivery[] = []
      const subscribe = (): Promise<Subscription> => {
        held = []
        const into = held
        const place = { topic, group: 'g', partition, prefetch: 5 }
        return until(() => broker.subscribe(place, (d) => into.push(d)), { deadlineMs: 30_000 })
      }
      let subscription = await subscribe()
      const batch = Array.from({ length: 12 }, (_, i) => message(topic, `m${i}`))
      expect(await broker.publish(batch, neverAborted)).toEqual(batch.map(() => ({ kind: 'stored' })))
      const expected = batch.slice(0, 5).map(({ id }) => id)
      for (let round = 0; round < 4; round++) {
        await until(() => held.length === 5)
        expect(held.map((d) => d.message.id)).toEqual(expected)
        const before = held
        proxy.cut()
        await expect(subscription.done).rejects.toMatchObject({ code: 'BROKER_UNAVAILABLE' })
        for (const late of before) late.ack() // has no effect: the messages belong to the next subscription
        subscription = await subscribe()
        expect(before.length).toBe(5)
      }
      await until(() => held.length === 5)
      for (const { ack } of held) ack()
      await until(() => held.length === 10)
      expect(held.map((d) => d.message.id)).toEqual(batch.slice(0, 10).map(({ id }) => id))
    })

    it('lets a consumer handle each message once and in key order although connections break', async () => {
      const { broker, proxy } = await openThroughProxy(recordingLog().log)
      const topic = randomUUID()
      await using opened = await (stores[0] as (typeof stores)[number]).open()
      let start!: () => void
      const allPublished = new Promise<void>((resolve) => {
        start = resolve
      })
      await using consumer = startConsumer(opened.store, {
        broker,
        topic,
        group: 'g',
        prefetch: 10,
        handler: async (tx, { id, key }) => {
          await allPublished
          await tx.execute(apply(id, `${key} ${id}`))
        },
      })
      await consumer.ready
      const batch = Array.from({ length: 400 }, (_, i) => message(topic, `m${i}`, `k${i % 20}`))
      // A server on a busy machine may confirm too late, so publish until all messages are stored, as a relay
      // does.
      await until(async () => {
        const results = await broker.publish(batch, neverAborted)
        return results.every(({ kind }) => kind === 'stored')
      })
      start()
      for (const part of [20, 80, 140]) {
        await until(() => consumer.stats().handled >= part, { deadlineMs: 30_000, intervalMs: 1 })
        expect(consumer.stats().handled).toBeLessThan(400)
        proxy.cut()
      }
      await until(() => consumer.stats().handled >= 400, { deadlineMs: 30_000 })
      const notes = await applied(opened.store)
      for (let k = 0; k < 20; k++) {
        const expected = batch.filter(({ key }) => key === `k${k}`).map(({ id }) => `k${k} ${id}`)
        expect(notes.filter((note) => note.startsWith(`k${k} `))).toEqual(expected)
      }
    })

    it('does not pile up messages in a slow consumer when connections break', async () => {
      const { log } = recordingLog()
      const { broker, proxy } = await openThroughProxy(log)
      const topic = randomUUID()
      await using opened = await (stores[1] as (typeof stores)[number]).open()
      let slow = deferred<void>()
      await using consumer = startConsumer(opened.store, {
        broker,
        topic,
        group: 'g',
        prefetch: 20,
        handler: () => slow.promise,
      })
      await consumer.ready
      await publishAll(
        broker,
        Array.from({ length: 60 }, (_, i) => message(topic, `m${i}`)),
      )
      for (let round = 0; round < 3; round++) {
        await until(() => consumer.stats().inFlight >= 20)
        expect(consumer.stats().inFlight).toBe(20)
        proxy.cut()
        await until(() => consumer.stats().inFlight === 0)
        slow.resolve()
        slow = deferred()
      }
      slow.resolve()
      await until(() => consumer.stats().handled === 60)
    })

    const hasFixedPrefetch = name === 'RabbitMQ'
    const withLargeMessages = hasFixedPrefetch
      ? 'keeps its prefetch and the order with large messages'
      : 'limits the bytes of unsettled messages, keeps the order, and restores the prefetch'
    it(withLargeMessages, async () => {
      const broker = await open({ partitions: 1 })
      const topic = randomUUID()
      const held: Delivery[] = []
      await broker.subscribe({ topic, group: 'g', partition: 0, prefetch: 50 }, (d) => held.push(d))
      const payload = JSON.stringify('x'.repeat(900 * 1024))
      const large = Array.from({ length: 30 }, (_, i) => ({ ...message(topic, `m${i}`), payload }))
      for (const one of large) await publishAll(broker, [one])
      const ids = new Set<string>()
      const settleUpTo = async (count: number, heldMax: number): Promise<void> => {
        while (ids.size < count) {
          await until(() => held.length > 0, { intervalMs: 1 })
          expect(held.length).toBeLessThanOrEqual(heldMax)
          const delivery = held.shift() as Delivery
          ids.add(delivery.message.id)
          delivery.ack()
        }
      }
      if (hasFixedPrefetch) await until(() => held.length === 30)
      await settleUpTo(30, hasFixedPrefetch ? 30 : 10)
      expect([...ids]).toEqual(large.map(({ id }) => id))
      await publishAll(
        broker,
        Array.from({ length: 700 }, (_, i) => message(topic, `s${i}`, `k${i}`)),
      )
      await settleUpTo(600, 50)
      await until(() => held.length === 50)
      await settleUpTo(730, 50)
    })

    it('reports an unreachable server with its address', async () => {
      const { log, lines } = recordingLog()
      const { broker, proxy, address } = await openThroughProxy(log)
      const topic = randomUUID()
      await (await broker.subscribe({ topic, group: 'g', partition: 0, prefetch: 1 }, () => {})).close()
      await broker.publish([message(topic, 'before')], neverAborted)
      proxy.refuse()
      proxy.cut()
      await until(() => lines.length > 0)
      expect(lines).toEqual([['warn', expect.any(String), expect.objectContaining({ address })]])
      const error = await broker.publish([message(topic, 'during')], neverAborted).catch((e: unknown) => e)
      expect(error).toMatchObject({ code: 'BROKER_UNAVAILABLE', outcome: 'not-applied' })
      expect(String(error)).toContain(address)
      proxy.heal()
      await until(
        async () => (await broker.publish([message(topic, 'after')], neverAborted))[0]?.kind === 'stored',
        { deadlineMs: 20_000 },
      )
      expect(lines.at(-1)?.[0]).toBe('info')
    })
  })
}

describeWith(await rabbitmqServer(), 'a wrong address of RabbitMQ', () => {
  it('is logged immediately without the password, and fails the first publish', async () => {
    const { log, lines } = recordingLog()
    const { broker, close } = await openBroker('amqp://orders:secret@127.0.0.1:1', { log })
    try {
      const error = await broker.publish([message('t', 'a')], neverAborted).catch((e: unknown) => e)
      expect(String(error)).toMatch(/127\.0\.0\.1:1: .*ECONNREFUSED/)
      expect(lines).toEqual([
        ['warn', expect.any(String), expect.objectContaining({ address: '127.0.0.1:1' })],
      ])
      expect(inspect(lines, { depth: 10 })).not.toContain('secret')
    } finally {
      await broker.close()
      await close()
    }
  })
})

function recordingLog(): { log: Log; lines: [string, string, unknown][] } {
  const lines: [string, string, unknown][] = []
  const keep = (level: string) => (text: string, fields?: unknown) => void lines.push([level, text, fields])
  return { log: { debug: () => {}, info: keep('info'), warn: keep('warn'), error: keep('error') }, lines }
}

function message(topic: string, id: string, key = 'k'): Message {
  return { id, topic, key, payload: '{}', headers: {}, publishedAtMs: 1 }
}
