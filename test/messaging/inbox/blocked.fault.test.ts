/**
 * Work that cannot proceed does not delay other work.
 * @module-tag slow
 */

import { randomUUID } from 'node:crypto'
import { describe, expect, it, onTestFinished } from 'vitest'
import { keepState } from '#support/go-back'
import { startConsumer, storeQueue, type TestConsumerOptions } from '#support/message-engines'
import { describeWith, natsServer, rabbitmqServer } from '#support/servers'
import { freshStore } from '#support/stores'
import { until } from '#support/wait'
import { readStatus } from '../../../src/admin/queries/status.ts'
import { memoryBroker, seededRandom, testMessage } from '../../../src/api/testing/index.ts'
import { silentLog } from '../../../src/core/diagnostics/log.ts'
import { HoldfastError } from '../../../src/core/errors/errors.ts'
import type { Broker, Message } from '../../../src/messaging/broker/broker.ts'
import { partitionOf } from '../../../src/messaging/broker/partition.ts'
import { putDeadLetter } from '../../../src/messaging/dead-letters/insert-dead-letter.ts'
import { findRequested } from '../../../src/messaging/inbox/dead-letter-statements.ts'
import { readKeyQueues, readParked } from '../../../src/messaging/inbox/parked-rows.ts'
import { sql } from '../../../src/store/sql/sql.ts'
import type { Store } from '../../../src/store/store.ts'
import { openBroker } from '../broker/open-broker.ts'
import { publishAll } from '../broker/publish-all.ts'
import { deadLetters } from '../dead-letters/dead-letters.ts'
import { untilIdle } from '../idle.ts'
import { applied, apply, stores } from './stores.ts'

const topic = randomUUID()
const base = { topic, group: 'g', prefetch: 20, log: silentLog }
const RARELY = { initialDelayMs: 600_000, maxDelayMs: 600_000 }
const OFTEN = { initialDelayMs: 5, maxDelayMs: 200, maxAttempts: 1_000 }
const LARGE = JSON.stringify('x'.repeat(900 * 1024))

describe.each(stores)('a consumer on $name', ({ name, open }) => {
  it.each([
    ['one failing key', () => 'bad'],
    ['many failing keys', (i: number) => `bad${i % 100}`],
    ['failing messages without a key', () => null],
  ])(
    'keeps handling other keys despite %s, and preserves the order after another consumer takes over the partition',
    async (_title, key) => {
      await using opened = await open()
      await using broker = storeQueue(opened.store, { partitions: 1 })
      await parkAndTakeOver(opened.store, broker, key)
    },
  )

  it('handles other keys despite a key whose handler cannot reach another store', async () => {
    await using opened = await open()
    await using broker = memoryBroker({ partitions: 1 })
    await publishAll(broker, [...messages('bad', 50), ...messages('good', 1)])
    await using consumer = startConsumer(opened.store, {
      ...base,
      broker,
      retry: OFTEN,
      handler: async (_tx, { key }) => {
        if (key === 'bad') throw new HoldfastError('STORE_UNAVAILABLE', { reason: 'it is down' })
      },
    })
    await until(() => consumer.stats().handled === 1 && consumer.stats().retries > 0)
    expect(consumer.stats().deadLetters).toBe(0)
  })

  it.each([1, 7])(
    'keeps the order with random failures and abrupt stops, in batches of %i',
    async (maxSize) => {
      await using opened = await open()
      const { store } = opened
      await using broker = storeQueue(store, { partitions: 2 })
      const random = seededRandom(maxSize)
      const all = messages('m', 400, (i) => `k${i % 5}`)
      await store.execute('create table lists (name text primary key, ids text not null)')
      for (let round = 0; round < 8; round++) {
        await using consumer = startConsumer(store, {
          ...base,
          broker,
          retry: OFTEN,
          maxBatchSize: maxSize,
          batchHandler: async (tx, batch) => {
            for (const { id, key } of batch)
              await tx.execute(
                sql`insert into lists values (${key}, ${id}) on conflict (name) do update set ids = lists.ids || ' ' || excluded.ids`,
              )
            if (random() < 0.2) throw new Error('not now')
          },
        })
        await consumer.ready
        for (let i = round * 50; i < (round + 1) * 50; i += 2) await publishAll(broker, all.slice(i, i + 2))
        await until(
          async () => (await count(store, 'idempotency_record')) >= (round === 7 ? 400 : round * 50 + 20),
        )
        await consumer.stop({ drainTimeoutMs: 0 })
      }
      expect(await store.query('select ids from lists order by name')).toEqual(
        [0, 1, 2, 3, 4].map((k) => ({ ids: idsOf(all, `k${k}`).join(' ') })),
      )
    },
  )

  it.each(['the same', 'an earlier'])(
    'keeps working after the database is restored to a state with parked messages and %s lease epoch',
    async (epoch) => {
      await using opened = await open()
      const { store, at } = opened
      await using broker = memoryBroker({ partitions: 1 })
      let isBroken = true
      const options = { broker, retry: OFTEN }
      await using first = consume(store, options, () => isBroken)
      await publishAll(broker, messages('bad', 30))
      await until(() => broker.unsettled(topic, 'g') === 0)
      if (epoch === 'an earlier') await first.stop()
      const goBack = await keepState(name === 'sqlite' ? `sqlite:${at}` : at)
      isBroken = false
      await using _second = epoch === 'an earlier' ? consume(store, options) : undefined
      await until(async () => (await applied(store)).length === 30)
      await goBack()
      await publishAll(broker, messages('fresh', 30))
      await until(async () => (await applied(store)).length >= 60)
      expect(new Set(await applied(store)).size).toBe(60)
      await until(async () => (await count(store, 'inbox_parked')) === 0)
    },
  )

  it('preserves retry delays when another process takes over', async () => {
    await using opened = await open()
    const { store } = opened
    await using broker = memoryBroker({ partitions: 1 })
    await publishAll(broker, messages('bad', 3))
    const retry = { initialDelayMs: 1_600, maxDelayMs: 1_600 }
    const times: number[] = []
    for (const attempt of [1, 2, 3]) {
      await using _consumer = consume(store, { broker, retry }, () => times.push(performance.now()) > 0)
      const failed = sql`select 1 from holdfast_inbox_parked where attempt > ${attempt}`
      await until(async () => (await store.read(failed)).length > 0)
    }
    const [first, second, third] = times as [number, number, number]
    // The bound is low because random jitter shortens each pause by up to half.
    expect(Math.min(second - first, third - second)).toBeGreaterThan(790)
  })

  it('does not wait for the retries of another consumer, topic or partition', async () => {
    await using opened = await open()
    const { store } = opened
    await using broker = memoryBroker({ partitions: 1 })
    await publishAll(broker, messages('bad', 1))
    await using _consumer = consume(store, { broker, retry: RARELY }, () => true)
    await until(() => broker.unsettled(topic, 'g') === 0)
    const read = (other: object) =>
      store.transaction((tx) => readKeyQueues(tx, { scope: 'inbox/g', topic, partition: 0, ...other }))
    expect(await read({})).toHaveLength(1)
    for (const other of [{ scope: 'inbox/h' }, { topic: 'other' }, { partition: 1 }])
      expect(await read(other)).toEqual([])
  })

  it('limits the bytes of parked messages that it reads at once', async () => {
    await using opened = await open()
    const { store } = opened
    await using broker = memoryBroker({ partitions: 1 })
    await publishAll(
      broker,
      messages('bad', 6).map((message) => ({ ...message, payload: LARGE })),
    )
    await using _consumer = consume(store, { broker, retry: RARELY }, () => true)
    await until(() => broker.unsettled(topic, 'g') === 0)
    const place = { scope: 'inbox/g', topic, partition: 0 }
    const page = await store.transaction((tx) => readParked(tx, place, { keyQueue: 'key bad', limit: 100 }))
    expect([page.messages.length, page.isAll]).toEqual([4, false])
  })

  it('reads only the dead letters of its partitions, up to a limit in bytes', async () => {
    await using opened = await open()
    const { store } = opened
    await requestRetries(store, messages('other', 150), () => 0)
    await requestRetries(
      store,
      messages('own', 6).map((message) => ({ ...message, payload: LARGE })),
      () => 1,
    )
    const held = [{ topic, partition: 1 }]
    const { deadLetters: deadLetterList, isAll } = await store.transaction((tx) =>
      findRequested(tx, { group: 'g', partitions: 2, held }),
    )
    expect([deadLetterList.map(({ message }) => message.key), isAll]).toEqual([
      ['own', 'own', 'own', 'own'],
      false,
    ])
  })

  it('shares retried dead letters with another consumer, even if they have no partition', async () => {
    await using opened = await open()
    const { store } = opened
    await using broker = memoryBroker({ partitions: 2 })
    await using a = consume(store, { broker, deadLetterPollIntervalMs: 500 })
    await using b = consume(store, { broker, deadLetterPollIntervalMs: 500 })
    await until(() => a.stats().partitions === 1 && b.stats().partitions === 1)
    await requestRetries(
      store,
      messages('m', 500, (i) => `k${i}`),
      ({ id, key }) => (id.endsWith('0') ? null : partitionOf(key as string, 2)),
    )
    await until(() => a.stats().handled + b.stats().handled === 500)
    expect(await count(store, 'dead_letter')).toBe(0)
  })
})

for (const [name, server] of [
  ['RabbitMQ', await rabbitmqServer()],
  ['NATS', await natsServer()],
] as const) {
  describeWith(server, `a consumer of ${name}`, (url) => {
    it('keeps handling other keys while some fail, and preserves the order after another consumer takes over the partition', async () => {
      await using opened = await (stores[0] as (typeof stores)[number]).open()
      const { broker, close } = await openBroker(url, { partitions: 1 })
      onTestFinished(() => broker.close().then(close))
      await parkAndTakeOver(opened.store, broker, (i) => `bad${i % 30}`)
    })
  })
}

it.each([2, 4, 10])('handlers of two consumers can use the store, with a pool of %i', async (max) => {
  await using opened = await freshStore('postgres', { pool: { max } })
  const { store } = opened
  await using broker = memoryBroker({ partitions: 1 })
  await publishAll(
    broker,
    messages('m', 60, () => null),
  )
  const start = (group: string) =>
    startConsumer(store, { ...base, group, broker, handler: () => store.query('select 1') })
  await using a = start('a')
  await using b = start('b')
  await until(() => [a, b].every(({ stats }) => stats().handled === 60 || stats().retries > 0))
  expect([a.stats().retries, b.stats().retries]).toEqual([0, 0])
})

async function parkAndTakeOver(
  store: Store,
  broker: Broker,
  key: (i: number) => string | null,
): Promise<void> {
  const bad = messages('bad', 300, key)
  await using first = consume(store, { broker, retry: RARELY }, (id) => id.startsWith('bad'))
  await first.ready
  await publishAll(broker, bad.slice(0, 250))
  await publishAll(broker, messages('good', 5))
  await until(() => first.stats().handled === 5)
  await until(async () => (await count(store, 'inbox_parked')) === 250)
  expect(first.stats()).toMatchObject({ inFlight: 0, deadLetters: 0 })
  await first.stop()
  const status = await readStatus(store)
  expect(status.parked).toMatchObject([{ source: 'inbox/g', topic, messages: { value: 250 } }])
  expect(status.unattended.map(({ kind }) => kind)).toContain('parked')

  await publishAll(broker, bad.slice(250))
  const seen: string[] = []
  await using second = consume(store, { broker, retry: OFTEN }, (id) => void seen.push(id))
  await until(() => second.stats().handled === 300)
  await untilIdle(second, { idleMs: 0 })
  for (const each of new Set(bad.flatMap((message) => message.key ?? []))) {
    const ids = idsOf(bad, each)
    expect(seen.filter((id) => ids.includes(id))).toEqual(ids)
  }
  expect((await applied(store)).length).toBe(305)
  expect([await count(store, 'inbox_parked'), await count(store, 'inbox_attempt')]).toEqual([0, 0])
}

function consume(
  store: Store,
  options: Omit<TestConsumerOptions, 'group' | 'topic'>,
  fails?: (id: string) => boolean | undefined,
) {
  return startConsumer(store, {
    ...base,
    ...options,
    handler: async (tx, { id }) => {
      if (fails?.(id)) throw new Error('this tenant is broken')
      await tx.execute(apply(id, id))
    },
  })
}

async function requestRetries(
  store: Store,
  all: Message[],
  partition: (message: Message) => number | null,
): Promise<void> {
  await store.transaction(async (tx) => {
    for (const message of all)
      await putDeadLetter(tx, {
        source: 'inbox/g',
        message,
        attempts: 1,
        error: 'bug',
        partition: partition(message),
      })
  })
  await deadLetters(store).retry({ source: 'inbox/g' })
}

function messages(name: string, length: number, key: (i: number) => string | null = () => name): Message[] {
  return Array.from({ length }, (_, i) => testMessage({ id: `${name}${i}`, topic, key: key(i) }))
}

function idsOf(all: readonly Message[], key: string): string[] {
  return all.filter((message) => message.key === key).map(({ id }) => id)
}

async function count(store: Store, table: string): Promise<number> {
  const [row] = await store.read<{ n: string }>(`select count(*) as n from holdfast_${table}`)
  return Number(row?.n)
}
