import { randomUUID } from 'node:crypto'
import { setImmediate as nextTurn } from 'node:timers/promises'
import { expect, it } from 'vitest'
import type { Broker, Message } from '../../../src/messaging/broker/broker.ts'
import { applicationHeaders } from '../../../src/messaging/broker/record.ts'
import type { BrokerFixture } from './fixture.ts'
import { byKey, message, messages, randomTopic } from './messages.ts'
import { publishAll } from './publish.ts'
import { readAll } from './read.ts'

/** Tests that every group receives each message once, in order per key. */
export function describeDelivery(fixture: BrokerFixture): void {
  it('delivers the messages of each key once and in the order of publishing', async () => {
    const broker = await fixture.open()
    const topic = randomTopic()
    const reader = await readAll(broker, topic, 'g')
    const batch = messages(topic, 300, 10)
    await publishAll(broker, batch.slice(0, 200))
    await publishAll(broker, batch.slice(200))
    await reader.until(300)
    expect(byKey(reader.messages)).toEqual(byKey(batch))
    expect(reader.messages.length).toEqual(300)
  })

  it('delivers every field as it was published', async () => {
    const broker = await fixture.open()
    const topic = `order.placed_${randomUUID()}`
    const reader = await readAll(broker, topic, `gruppe "ü" 🐘 .*>`)
    const sent: Message[] = [
      {
        id: randomUUID(),
        topic,
        key: 'kéy "1" \n😀',
        payload: '{"n": 9007199254740993, "text":"a\\u0000b\\nc", "😀":[1.50]}',
        headers: { traceparent: '00-ab-cd-01', 'x-Ünï': 'välue\n2', __proto__x: '' },
        publishedAtMs: 1_700_000_000_123,
      },
      { ...message(topic, null), payload: 'null' },
      { ...message(topic, ''), payload: '"empty key"' },
      { ...message(topic, 'k'), id: `id with "quotes" 😀 ${'x'.repeat(400)}` },
    ]
    await publishAll(broker, sent)
    await reader.until(sent.length)
    const byId = (list: readonly Message[]) => [...list].sort((a, b) => (a.id < b.id ? -1 : 1))
    const received = reader.messages.map((m) => ({ ...m, headers: applicationHeaders(m) }))
    expect(byId(received)).toEqual(byId(sent))
  })

  it('distinguishes topics whose names differ only in a special character', async () => {
    const broker = await fixture.open()
    const base = randomTopic()
    const topics = [`${base}.a`, `${base}-a`, `${base}a`, `${base}.A`]
    const readers = await Promise.all(topics.map((topic) => readAll(broker, topic, 'g')))
    await publishAll(
      broker,
      topics.map((topic) => ({ ...message(topic, 'k'), payload: JSON.stringify(topic) })),
    )
    for (const [i, reader] of readers.entries()) {
      await reader.until(1)
      expect(reader.messages.map((m) => m.payload)).toEqual([JSON.stringify(topics[i])])
    }
  })

  it('delivers all messages to every group', async () => {
    const broker = await fixture.open()
    const topic = randomTopic()
    const readers = [await readAll(broker, topic, 'one'), await readAll(await fixture.open(), topic, 'two')]
    const batch = messages(topic, 60, 5)
    await publishAll(broker, batch)
    for (const reader of readers) {
      await reader.until(60)
      expect(byKey(reader.messages)).toEqual(byKey(batch))
    }
  })

  it('delivers messages that were published while the group was not subscribed', async () => {
    const broker = await fixture.open()
    const topic = randomTopic()
    await (await readAll(broker, topic, 'g')).close()
    const batch = messages(topic, 20, 3)
    await publishAll(broker, batch)
    const reader = await readAll(await fixture.open(), topic, 'g')
    await reader.until(20)
    expect(byKey(reader.messages)).toEqual(byKey(batch))
  })

  it('delivers a payload of 500 KB', async () => {
    const broker = await fixture.open()
    const topic = randomTopic()
    const reader = await readAll(broker, topic, 'g')
    const large = { ...message(topic, 'k'), payload: JSON.stringify('ü'.repeat(250_000)) }
    const small = message(topic, 'k')
    await publishAll(broker, [large, small])
    await reader.until(2)
    expect(reader.messages.map((m) => m.id)).toEqual([large.id, small.id])
    expect(reader.messages[0]?.payload === large.payload).toEqual(true)
  })

  it('stores all messages of concurrent calls', async () => {
    const broker = await fixture.open()
    const topic = randomTopic()
    const reader = await readAll(broker, topic, 'g')
    const batch = messages(topic, 40, 40)
    // Calls of the same tick may share a request, so they start in pairs.
    const calls: Promise<unknown>[] = []
    for (const one of batch) if (calls.push(publishAll(broker, [one])) % 2 === 0) await nextTurn()
    await Promise.all(calls)
    await reader.untilAll(batch)
  })

  it('keeps the order of each publisher if several publish the same keys concurrently', async () => {
    const publishers = [await fixture.open(), await fixture.open(), await fixture.open()]
    const topic = randomTopic()
    const reader = await readAll(publishers[0] as Broker, topic, 'g')
    const batches = publishers.map(() => messages(topic, 100, 5))
    await Promise.all(
      publishers.map(async (publisher, i) => {
        const batch = batches[i] as Message[]
        for (let at = 0; at < 100; at += 10) await publishAll(publisher, batch.slice(at, at + 10))
      }),
    )
    await reader.until(300)
    for (const batch of batches) {
      const ids = new Set(batch.map((m) => m.id))
      expect(byKey(reader.messages.filter((m) => ids.has(m.id)))).toEqual(byKey(batch))
    }
  })
}
