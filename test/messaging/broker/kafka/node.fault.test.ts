/** @module-tag slow */
import { execFileSync } from 'node:child_process'
import { cpSync, renameSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { expect, it, onTestFinished, vi } from 'vitest'
import { findBinary } from '#support/servers'
import { until } from '#support/wait'
import type { Broker, Message } from '../../../../src/messaging/broker/broker.ts'
import { kafkaBroker } from '../../../../src/messaging/broker/kafka/index.ts'
import { freshShop, Order } from '../../../api/messages/shop.ts'
import {
  byKey,
  firstsByKey,
  message,
  messages,
  randomTopic,
  range,
} from '../../../contracts/broker/messages.ts'
import { publishAll, publishUntilStored } from '../../../contracts/broker/publish.ts'
import { readAll, readPartition } from '../../../contracts/broker/read.ts'
import { startDemo } from '../../../system/demo/start-demo.ts'
import { openForeignClient } from '../foreign-clients.ts'
import { asOperator, createTopic, describeKafka, hostOf, open, setOffset, whileFrozen } from './cluster.ts'
import * as driver from './driver.ts'

const { signal } = new AbortController()

/** Subscribes, publishes a marker, and returns the messages that arrive before the marker. */
async function drain(
  broker: Broker,
  topic: string,
  from: 'earliest' | 'latest' = 'earliest',
  received: Message[] = [],
): Promise<Message[]> {
  const subscription = await broker.subscribe(
    { topic, group: 'g', partition: 0, prefetch: 50, from },
    (delivery) => {
      received.push(delivery.message)
      delivery.ack()
    },
  )
  const marker = message(topic, 'marker')
  await publishAll(broker, [marker])
  await Promise.race([subscription.done, until(() => received.at(-1)?.id === marker.id)])
  await subscription.close()
  return received.filter(({ key }) => key !== 'marker')
}

async function fill(broker: Broker, topic: string, count: number): Promise<Message[]> {
  const batch = messages(topic, count, 1)
  await publishUntilStored(broker, batch)
  return batch
}

/** Before 2.15, the driver fails in this way on the framing of snappy-java. */
function failOnSnappy(): void {
  const spy = vi.spyOn(driver.compressionsAlgorithms.snappy, 'decompressSync').mockImplementation(() => {
    throw Object.assign(new Error('unreachable'), { name: 'RuntimeError' })
  })
  onTestFinished(() => spy.mockRestore())
}

/** Appends one record that the driver cannot read for the rest of the test. */
async function produceUnreadable(url: string, topic: string): Promise<void> {
  failOnSnappy()
  const records = [{ topic: topic, value: Buffer.from('1') }]
  await asOperator(url, (c) => driver.produceV9.api.async(c, -1, 30_000, records, { compression: 'snappy' }))
}

function countConnections() {
  const connections: driver.Connection[] = []
  class Connection extends driver.Connection {
    constructor(clientId: string, options: object) {
      super(clientId, options)
      connections.push(this)
    }
  }
  return { connections, Connection }
}

const change = () => ({ 'log.cleaner.backoff.ms': 200 })

await describeKafka('Kafka with one node', { change }, (node) => {
  const { url } = node
  const createFixture = () => ({ broker: open(url), topic: randomTopic() })

  it('puts each key into the same partition as kafkajs', async () => {
    const [broker, other, topic] = [open(url), await openForeignClient(url), randomTopic()]
    onTestFinished(() => other.close())
    await other.create(topic, 7)
    const keys = range(200).map((i) => `${'ü'.repeat(i % 5)}order-${i}`)
    await other.send(
      topic,
      keys.map((key) => ({ key, value: '{}' })),
    )
    await publishAll(
      broker,
      keys.map((key) => message(topic, key)),
    )
    const received = await other.receive(topic, (all) => all.length === 400)
    expect(new Set(received.map(({ address }) => address)).size).toBe(200)
  })

  it('opens no more connections for twenty consumers than for one', async () => {
    const { connections, Connection } = countConnections()
    await using broker = kafkaBroker(
      { ...driver, Connection },
      { bootstrapBrokers: [hostOf(url)], createTopics: true, partitions: 3 },
    )
    const topic = randomTopic()
    const [batch, readers] = [messages(topic, 60, 9), [await readAll(broker, topic, 'first')]]
    await publishAll(broker, batch.slice(0, 30))
    const before = connections.length
    readers.push(...(await Promise.all(range(19).map((i) => readAll(broker, topic, `g${i}`)))))
    await publishAll(broker, batch.slice(30))
    for (const reader of readers) {
      await reader.until(60)
      expect(byKey(reader.messages)).toEqual(byKey(batch))
    }
    expect([before, connections.length]).toEqual([4, 4])
  })

  it('keeps publishing to a healthy topic while another has no leader, without using up attempts', async () => {
    const [good, bad] = [randomTopic(), randomTopic()]
    for (const topic of [good, bad]) await createTopic(url, topic, {})
    let hasLeader = false
    const metadata: typeof driver.metadataV12.api.async = async (...args) => {
      const reply = await driver.metadataV12.api.async(...args)
      for (const { name, partitions } of reply.topics)
        for (const partition of name === bad && !hasLeader ? partitions : []) partition.leaderId = -1
      return reply
    }
    const broker = kafkaBroker(
      { ...driver, metadataV12: { api: { async: metadata } } },
      { bootstrapBrokers: [hostOf(url)] },
    )
    const publish = vi.spyOn(broker, 'publish')
    const { hf } = await freshShop('sqlite', { broker: () => broker })
    const topicOf = (name: string) => hf.topic(name, { events: { placed: Order }, key: ({ id }) => id })
    const readers = [await readAll(open(url), good, 'g'), await readAll(open(url), bad, 'g')]
    await hf.worker([], { relay: { retry: { maxAttempts: 1, maxDelayMs: 500 } } }).start()
    for (const round of range(5)) {
      await hf.transaction(async (tx) => {
        for (const n of range(50))
          await topicOf(n % 10 ? good : bad).publish(tx, 'placed', { id: `${round}-${n}`, n })
      })
      await readers[0]?.until(45 * (round + 1))
    }
    const results = publish.mock.settledResults.flatMap(({ value }) => value ?? [])
    expect(new Set(results.map(({ kind }) => kind))).toEqual(new Set(['stored', 'unavailable']))
    hasLeader = true
    await until(() => new Set(readers[1]?.messages.map(({ id }) => id)).size === 25)
  })

  it.each([
    ['removed', ['busy']],
    ['rewritten', ['kept', 'busy']],
  ])('continues at its position after compaction has %s the last batch that it read', async (_, keys) => {
    const log = { debug() {}, info() {}, warn: vi.fn(), error: vi.fn() }
    const [broker, topic] = [open(url, { log }), randomTopic()]
    await createTopic(url, topic, {
      'cleanup.policy': 'compact',
      'segment.ms': '1',
      'min.cleanable.dirty.ratio': '0',
    })
    const read = messages(topic, 20, 20).concat(keys.map((key) => message(topic, key)))
    for (const batch of [read.slice(0, 20), read.slice(20)]) await publishAll(broker, batch)
    const reader = await readAll(broker, topic, 'g')
    await reader.untilAll(read)
    await reader.close()
    const later = [message(topic, 'busy'), message(topic, 'last')]
    for (const one of later) await sleep(5).then(() => publishAll(broker, [one]))
    await until(
      async () => {
        const probe = await readAll(broker, topic, randomTopic())
        await probe.untilAll(later).finally(probe.close)
        return probe.messages.length === read.length + 1
      },
      { intervalMs: 200, what: 'the compaction' },
    )
    expect(await drain(broker, topic)).toEqual(later)
    expect([log.warn.mock.calls, log.error.mock.calls]).toEqual([[], []])
  })

  it('permanently rejects an oversized message, and skips later messages with its key', async () => {
    const { broker, topic } = createFixture()
    const other = randomTopic()
    await createTopic(url, topic, { 'max.message.bytes': '2000' })
    const large = { ...message(topic, 'a'), payload: '1'.repeat(3_000) }
    const [first, rest] = [message(topic, 'a'), messages(topic, 60, 3)]
    const results = await broker.publish([first, large, message(other, 'a'), ...rest], { signal })
    expect(results.slice(0, 3)).toMatchObject([
      { kind: 'stored' },
      { kind: 'rejected', isFinal: true },
      { kind: 'unknown' },
    ])
    expect(await drain(broker, topic)).toEqual([first, ...rest])
    expect(await drain(broker, other)).toEqual([])
  })

  it.each(['repeated', 'abandoned'])(
    "stores each message once if Kafka's reply to a batch is lost and the batch is then %s",
    async (way) => {
      const caller = new AbortController()
      const produce = vi.fn(driver.produceV9.api.async).mockImplementationOnce(async (...args) => {
        await driver.produceV9.api.async(...args)
        if (way === 'abandoned') caller.abort()
        throw new Error('the reply was lost')
      })
      await using broker = kafkaBroker(
        { ...driver, produceV9: { api: { async: produce } } },
        { bootstrapBrokers: [hostOf(url)] },
      )
      const topic = randomTopic()
      await drain(open(url), topic)
      const first = messages(topic, 3, 1)
      const [result] = await broker.publish(first, { signal: caller.signal })
      expect(result?.kind).toBe(way === 'repeated' ? 'stored' : 'unknown')
      const second = await fill(broker, topic, 3)
      expect(await drain(broker, topic)).toEqual([...first, ...second])
    },
  )

  it('limits the bytes of unsettled messages', async () => {
    const { broker, topic } = createFixture()
    const batch = messages(topic, 24, 1).map((m) => ({ ...m, payload: '1'.repeat(900_000) }))
    await publishUntilStored(broker, batch)
    const reader = await readPartition(broker, topic, 'g', 0, { settle: false })
    await reader.until(10)
    await (await readAll(open(url), topic, 'faster')).until(24)
    expect(reader.deliveries.length).toBe(10)
    expect(await broker.backlog({ topic, group: 'g' })).toBe(24)
    for (let i = 0; i < 24; i++) (await until(() => reader.deliveries[i])).ack()
    expect(reader.messages.map(({ id }) => id)).toEqual(batch.map(({ id }) => id))
  })

  it('exchanges keys, values and headers with kcat', async ({ skip }) => {
    skip(findBinary('kcat') === undefined, 'kcat is not installed')
    const { broker, topic } = createFixture()
    const kcat = (args: string, input: string | Buffer = '') =>
      String(execFileSync('kcat', ['-b', hostOf(url), '-t', topic, ...args.split(' ')], { input }))
    const own = { ...message(topic, 'kü'), headers: { traceparent: '00-ab-cd-01' } }
    await publishAll(broker, [own])
    expect(kcat('-C -e -q -f %k|%s|%h')).toBe(
      `kü|{}|traceparent=00-ab-cd-01,holdfast-id=${own.id},holdfast-published-at=${own.publishedAtMs},holdfast-checksum=RBNvo1WzZ4oR.FwsWiAVh1vXy`,
    )
    kcat('-P -k a -H holdfast-id=1 -H traceparent=00-ef -H empty', '[1]\n')
    kcat('-P', 'no id\n')
    kcat('-P -Z -K: -H holdfast-id=2', 'b:\n')
    kcat('-P -H holdfast-id=3', Buffer.from([34, 255, 34, 10]))
    expect(await drain(broker, topic)).toMatchObject([
      own,
      { id: '1', key: 'a', payload: '[1]', headers: { traceparent: '00-ef', empty: '' } },
      { key: 'partition 0', payload: 'no id' },
      { id: '2', key: 'b', payload: 'null' },
      { id: '3', payload: 'Iv8i' },
    ])
  })

  const codecs = ['gzip', 'lz4', 'snappy', 'zstd']
  it.each(codecs)('reads records that Java has compressed with %s', async (codec) => {
    const { broker, topic } = createFixture()
    await createTopic(url, topic, { 'compression.type': codec })
    const batch = [...(await fill(broker, topic, 1_000)), ...(await fill(broker, topic, 1_000))]
    expect(await drain(broker, topic)).toEqual(batch)
  })

  it('explains the fix if the driver cannot decompress a batch', async () => {
    const { broker, topic } = createFixture()
    await createTopic(url, topic, { 'compression.type': 'snappy' })
    failOnSnappy()
    await expect(drain(broker, topic)).rejects.toThrow('needs @platformatic/kafka 2.15')
  })

  it('delivers up to a batch that it cannot decompress, and lets an operator skip that batch', async () => {
    const { broker, topic } = createFixture()
    const before = [...(await fill(broker, topic, 2)), ...(await fill(broker, topic, 2))]
    await produceUnreadable(url, topic)
    const after = await fill(broker, topic, 2)
    const received: Message[] = []
    const { done } = await broker.subscribe({ topic, group: 'g', partition: 0, prefetch: 50 }, (delivery) => {
      received.push(delivery.message)
      void sleep(200).then(delivery.ack) // a slow handler
    })
    await expect(done).rejects.toThrow(`offset 4 of ${topic}:0`)
    expect(received).toEqual(before)
    await until(async () => (await broker.backlog({ topic, group: 'g' })) === 3)
    await setOffset(url, topic, 5n)
    await (await readPartition(broker, topic, 'g', 0, { settle: false })).close()
    expect(await drain(broker, topic)).toEqual(after)
  })

  it('starts at the end even if it cannot decompress the last batch', async () => {
    const { broker, topic } = createFixture()
    await fill(broker, topic, 1)
    await produceUnreadable(url, topic)
    expect(await drain(broker, topic, 'latest')).toEqual([])
    await asOperator(url, (c) => driver.deleteGroupsV2.api.async(c, ['g']))
    expect(await drain(open(url), topic, 'latest')).toEqual([])
  })

  it('reads across the gaps that compaction leaves', async () => {
    const { broker, topic } = createFixture()
    const eager = { 'segment.ms': '1', 'min.cleanable.dirty.ratio': '0' }
    await createTopic(url, topic, { 'cleanup.policy': 'compact', ...eager })
    await drain(broker, topic)
    const batch = ['a', 'b', 'a', 'marker', 'c', 'c'].map((key) => message(topic, key))
    await publishAll(broker, batch)
    await until(
      async () => {
        await setOffset(url, topic, 1n)
        return (await drain(broker, topic)).length === 3
      },
      { intervalMs: 200, what: 'the compaction' },
    )
    await setOffset(url, topic, 2n)
    expect(await drain(broker, topic)).toEqual([batch[1], batch[2], batch[5]])
  })

  it('skips aborted transactions and their markers', async () => {
    const { broker, topic } = createFixture()
    await drain(broker, topic)
    await asOperator(url, async (c) => {
      const name = topic
      await until(() => driver.findCoordinatorV4.api.async(c, 1, [name]))
      for (const [i, commits] of [true, false, true, false].entries()) {
        // The coordinator rejects requests until it has written the markers of the previous transaction.
        const { producerId, producerEpoch } = await until(() =>
          driver.initProducerIdV4.api.async(c, name, 60_000, -1n, -1),
        )
        const producer = { transactionalId: name, producerId, producerEpoch }
        await driver.addPartitionsToTxnV3.api.async(c, [
          { ...producer, verifyOnly: false, topics: [{ name, partitions: [0] }] },
        ])
        await driver.produceV9.api.async(
          c,
          -1,
          30_000,
          [{ topic: name, value: Buffer.from(String(i)) }],
          producer,
        )
        await driver.endTxnV3.api.async(c, name, producerId, producerEpoch, commits)
      }
    })
    expect((await drain(broker, topic)).map(({ payload }) => payload)).toEqual(['0', '2'])
  })

  it('reports unread messages that retention has deleted, and continues at the oldest one', async () => {
    const log = { debug() {}, info() {}, warn() {}, error: vi.fn() }
    const [broker, topic] = [open(url, { log }), randomTopic()]
    await drain(broker, topic)
    const batch = await fill(broker, topic, 10)
    const cut = [{ name: topic, partitions: [{ partitionIndex: 0, offset: 5n }] }]
    await asOperator(url, (c) => driver.deleteRecordsV2.api.async(c, cut, 30_000))
    expect(await broker.backlog({ topic, group: 'g' })).toBe(6)
    expect(await drain(broker, topic)).toEqual(batch.slice(4))
    expect(log.error).toHaveBeenCalledOnce()
  })

  it('follows an offset that an operator has set', async () => {
    const { broker, topic } = createFixture()
    const batch = await fill(broker, topic, 10)
    await drain(broker, topic)
    await setOffset(url, topic, 7n)
    expect(await drain(broker, topic)).toEqual(batch.slice(7))
  })

  it.each([1n, 100n])('skips no message if an offset was set %s past the end of the log', async (beyond) => {
    const { broker, topic } = createFixture()
    await drain(broker, topic)
    await setOffset(url, topic, 1n + beyond)
    const reader = await readAll(broker, topic, 'g')
    await reader.untilAll(await fill(broker, topic, 3))
  })

  it('logs that unread messages were deleted, even if the reply to its offset commit is lost', async () => {
    const topic = randomTopic()
    await drain(open(url), topic)
    await fill(open(url), topic, 10)
    const cut = [{ name: topic, partitions: [{ partitionIndex: 0, offset: 5n }] }]
    await asOperator(url, (c) => driver.deleteRecordsV2.api.async(c, cut, 30_000))
    const commit = vi.fn(driver.offsetCommitV8.api.async).mockImplementationOnce(async (...args) => {
      await driver.offsetCommitV8.api.async(...args)
      throw new Error('the reply was lost')
    })
    const log = { debug() {}, info() {}, warn() {}, error: vi.fn() }
    await using broker = kafkaBroker(
      { ...driver, offsetCommitV8: { api: { async: commit } } },
      { bootstrapBrokers: [hostOf(url)], partitions: 1, log },
    )
    await drain(broker, topic)
    expect(log.error).toHaveBeenCalledOnce()
  })

  it('skips no message of a recreated topic if an old subscriber commits an offset from before the deletion', async () => {
    const { broker, topic } = createFixture()
    await fill(broker, topic, 6)
    const zombie = await readPartition(open(url), topic, 'g', 0, { settle: false, prefetch: 3 })
    await zombie.until(3)
    await asOperator(url, (c) => driver.deleteTopicsV6.api.async(c, [{ name: topic }], 30_000))
    await until(() => createTopic(url, topic, {}).then(() => true))
    const batch = await fill(broker, topic, 6)
    for (const delivery of zombie.deliveries) delivery.ack()
    await zombie.close()
    expect(await drain(broker, topic)).toEqual(batch)
  })

  it('publishes to existing topics if the cluster has too few nodes to create a new topic', async () => {
    const topic = randomTopic()
    await fill(open(url), topic, 1)
    const broker = open(url, { replicas: 3, publishTimeoutMs: 7_000 })
    const results = await broker.publish([message(randomTopic(), 'a'), message(topic, 'b')], { signal })
    expect(results).toMatchObject([
      { kind: 'unavailable', error: { message: expect.stringContaining('replication factor') } },
      { kind: 'stored' },
    ])
  })

  it('closes all sockets to a frozen node, and keeps the order when the node resumes', async () => {
    const { connections, Connection } = countConnections()
    const limits = { partitions: 1, requestTimeoutMs: 2_000, publishTimeoutMs: 3_000 }
    const [broker, topic] = [open(url, limits), randomTopic()]
    await using closing = kafkaBroker(
      { ...driver, Connection },
      { bootstrapBrokers: [hostOf(url)], ...limits },
    )
    const first = await fill(broker, topic, 3)
    await readAll(closing, topic, 'other')
    const late = messages(topic, 3, 1)
    await whileFrozen(node, async () => {
      expect((await broker.publish(late, { signal }))[0]?.kind).toBe('unknown')
      await closing.close()
      expect(connections.filter(({ socket }) => socket?.destroyed === false)).toEqual([])
    })
    const again = [...late, ...messages(topic, 3, 1)]
    await publishUntilStored(broker, again)
    // A node that was frozen may be elected again, with a new epoch. That ends a subscription, and a consumer
    // then subscribes again.
    const received: Message[] = []
    const read = () => drain(open(url), topic, 'earliest', received)
    const all = await read().catch((error: Error) => {
      if (!error.message.includes('leader epoch')) throw error
      return read()
    })
    expect(firstsByKey(all)).toEqual(byKey([...first, ...again]))
  })

  it.each(['offsets', 'topic'])(
    'a consumer group with from: latest skips no messages after Kafka has lost its %s',
    async (lost) => {
      const { broker, topic } = createFixture()
      await fill(broker, topic, 3)
      expect(await drain(broker, topic, 'latest')).toEqual([])
      await asOperator(url, async (c) => {
        if (lost === 'offsets') return driver.deleteGroupsV2.api.async(c, ['g'])
        await driver.deleteTopicsV6.api.async(c, [{ name: topic }], 30_000)
        return until(() => createTopic(url, topic, {}).then(() => true))
      })
      const batch = await fill(broker, topic, 10)
      expect(await drain(open(url), topic, 'latest')).toEqual(batch)
    },
  )

  it('runs the demo', async () => {
    const demo = startDemo(['--broker', url, '--orders', '40', '--only', 'holdfast'])
    expect(await demo.exited, demo.stdout() + demo.stderr()).toBe(0)
  })

  it('skips nothing after a log was truncated, even if the log has grown again', async () => {
    const broker = open(url)
    const refills = { shorter: 2, 'one-shorter': 5, equal: 6, longer: 20, running: 20 }
    const topics = Object.keys(refills)
    const logOf = (topic: string) => join(node.folder, 'data', `${topic}-0`)
    const running = await readAll(broker, 'running', 'stays')
    for (const topic of topics) {
      await fill(broker, topic, 3)
      cpSync(logOf(topic), join(node.folder, topic), { recursive: true })
      await fill(broker, topic, 5)
      await drain(broker, topic)
    }
    await node.kill()
    for (const topic of topics) {
      rmSync(logOf(topic), { recursive: true })
      renameSync(join(node.folder, topic), logOf(topic))
    }
    await node.start()
    for (const [topic, count] of Object.entries(refills)) {
      const batch = await fill(broker, topic, count)
      expect(await broker.backlog({ topic, group: 'g' }), topic).toBe(3 + count)
      expect((await drain(broker, topic)).slice(3), topic).toEqual(batch)
      if (topic === 'running') await running.untilAll(batch)
    }
  })
})
