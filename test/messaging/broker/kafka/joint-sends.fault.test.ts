/** @module-tag slow */
import { setImmediate } from 'node:timers/promises'
import { assert, expect, it, onTestFinished, vi } from 'vitest'
import { LONG_WAIT_MS } from '#support/time/limits'
import { until } from '#support/wait'
import { deferred } from '../../../../src/core/time/deferred.ts'
import type { Message } from '../../../../src/messaging/broker/broker.ts'
import { kafkaBroker } from '../../../../src/messaging/broker/kafka/index.ts'
import { freshShop, Order } from '../../../api/messages/shop.ts'
import { message, randomTopic, range } from '../../../contracts/broker/messages.ts'
import { readAll } from '../../../contracts/broker/read.ts'
import { createTopic, describeKafka, hostOf, open } from './cluster.ts'
import * as driver from './driver.ts'

const NOT_ENOUGH_REPLICAS = 19
const send = driver.produceV9.api.async

await describeKafka('publish calls that share one Kafka request', {}, ({ url }) => {
  /** Creates two topics. With `hasTwoNodes`, the leader of `other` has a second address, and so its own connection. */
  async function setUp({ hasTwoNodes = false } = {}) {
    const [topic, other] = [randomTopic(), randomTopic()]
    for (const name of [topic, other]) await createTopic(url, name, { 'max.message.bytes': '20000' })
    const produce = vi.fn(send)
    const metadata: typeof driver.metadataV12.api.async = async (...args) => {
      const reply = await driver.metadataV12.api.async(...args)
      await setImmediate() // on a busy machine, each reply arrives in its own tick
      if (hasTwoNodes && reply.topics[0]?.name === other)
        for (const node of reply.brokers) node.host = 'localhost'
      return reply
    }
    const broker = kafkaBroker(
      { ...driver, produceV9: { api: { async: produce } }, metadataV12: { api: { async: metadata } } },
      { bootstrapBrokers: [hostOf(url)], publishTimeoutMs: LONG_WAIT_MS, requestTimeoutMs: LONG_WAIT_MS },
    )
    onTestFinished(() => broker.close())
    const publish = async (batch: Message[], { signal } = new AbortController()) =>
      (await broker.publish(batch, { signal })).map(({ kind }) => kind)
    const reader = await readAll(open(url), topic, 'g')
    // Load the topics' metadata in advance, so that concurrent calls are ready in the same tick and share a
    // request. Do so after the first `publish`, which clears the metadata cache.
    await publish([])
    for (const name of [topic, other]) await broker.declare({ topic: name })
    return { broker, topic, other, produce, publish, reader }
  }

  it('sends all messages from one outbox read in a single request', async () => {
    const { broker, topic, produce, reader } = await setUp()
    const { hf } = await freshShop('sqlite', { broker: () => broker })
    const orders = hf.topic(topic, { events: { placed: Order }, key: ({ id }) => id })
    const placeAll = () =>
      hf.transaction(async (tx) => {
        for (const n of range(50)) await orders.publish(tx, 'placed', { id: `order-${n}`, n })
      })
    await hf.worker([]).start()
    await placeAll() // when these have arrived, the relay holds all partitions
    await reader.until(50)
    await Promise.all(produce.mock.results.map(({ value }) => value))
    produce.mockClear()
    await placeAll()
    await reader.until(100)
    expect(produce).toHaveBeenCalledTimes(1)
  })

  it('stores each message once if one caller aborts and the reply is lost', async () => {
    const { topic, produce, publish, reader } = await setUp()
    const lease = new AbortController()
    produce.mockImplementationOnce(async (...args) => {
      await send(...args)
      lease.abort()
      await aborted
      throw new Error('the reply was lost')
    })
    const [a, b, last] = [message(topic, 'a'), message(topic, 'b'), message(topic, 'last')]
    const aborted = publish([a], lease)
    expect(await Promise.all([aborted, publish([b])])).toEqual([['unknown'], ['stored']])
    expect(produce.mock.calls.map((call) => call[3].length)).toEqual([2, 2])
    await publish([last])
    await reader.untilAll([last])
    expect(reader.messages).toEqual([a, b, last])
  })

  it("resolves a call while another call's partition is being retried", async () => {
    const { topic, other, produce, publish } = await setUp()
    const recovered = deferred<void>()
    produce.mockImplementation((...args) => recovered.promise.then(() => send(...args)))
    produce.mockImplementationOnce(async (...args) => {
      const reply = await send(...args)
      assert(typeof reply === 'object')
      for (const partition of reply.responses.find(({ name }) => name === other)?.partitionResponses ?? [])
        partition.errorCode = NOT_ENOUGH_REPLICAS
      return reply
    })
    const slow = publish([message(other, 'a')])
    expect(await publish([message(topic, 'a')])).toEqual(['stored'])
    recovered.resolve()
    expect(await slow).toEqual(['stored'])
    expect(produce.mock.calls.map((call) => call[3].length)).toEqual([2, 1])
  })

  it("resolves a call while another call's node is unresponsive", async () => {
    const { topic, other, produce, publish } = await setUp({ hasTwoNodes: true })
    const recovered = deferred<void>()
    produce.mockImplementation(async (...args) => {
      if (args[3].some((record) => record.topic === other)) await recovered.promise
      return send(...args)
    })
    const slow = publish([message(other, 'a')])
    expect(await publish([message(topic, 'b')])).toEqual(['stored'])
    await until(() => produce.mock.calls.length === 2)
    recovered.resolve()
    expect(await slow).toEqual(['stored'])
  })

  it('keeps a rejected message and a missing topic from affecting other calls', async () => {
    const { topic, publish } = await setUp()
    const large = { ...message(topic, 'a'), payload: '1'.repeat(30_000) }
    const calls = [
      [large, message(topic, 'a')],
      [message(randomTopic(), 'b')],
      [message(topic, 'a'), message(topic, 'b')],
    ]
    expect(await Promise.all(calls.map((batch) => publish(batch)))).toEqual([
      ['rejected', 'unknown'],
      ['unavailable'],
      ['stored', 'stored'],
    ])
  })
})
