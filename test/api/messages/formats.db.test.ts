import { mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import * as v from 'valibot'
import { describe, expect, it, onTestFinished } from 'vitest'
import { inThisRun, storeKinds } from '#support/stores'
import { until } from '#support/wait'
import { createAdmin } from '../../../src/api/entries/admin.ts'
import { advance, memoryBroker } from '../../../src/api/entries/testing.ts'
import {
  type BrokerRecord,
  type ClientRecord,
  directBroker,
  HoldfastError,
  type OwnTransaction,
  type Topic,
} from '../../../src/index.ts'
import { readBlocks } from '../../system/docs/blocks.ts'
import { freshShop, Order, record } from './shop.ts'

const common = { events: { placed: Order }, key: ({ id }: { id: string }) => id }
const BINARY = Buffer.from([0, 255, 1])

it("writes and reads the records of each format in the guide's examples", async () => {
  const sent: BrokerRecord[] = []
  const { hf, effects } = await freshShop('sqlite', {
    broker: () => directBroker({ handle: (_, { record }) => sent.push(record) }),
  })
  const root = new URL('../../../', import.meta.url)
  const blocks = readBlocks(readFileSync(new URL('docs/services/shared-brokers.md', root), 'utf8'))
  const code = blocks.filter(({ info }) => info === 'ts fragment').map(({ text }) => text)
  const file = new URL(`.cache/formats-${process.pid}.ts`, root)
  mkdirSync(new URL('.', file), { recursive: true })
  writeFileSync(file, ['const hf = globalThis.guideHf', ...code].join('\n'))
  onTestFinished(() => rmSync(file))
  Object.assign(globalThis, { guideHf: hf })
  const topics: Record<
    string,
    Topic<OwnTransaction, { paid: v.GenericSchema; deleted: v.GenericSchema }>
  > = await import(file.href)

  const [order, value] = [{ id: 'a', total: 3 }, '{"id":"a","total":3}']
  const foreign: Record<string, ClientRecord> = {
    plain: { value },
    inAvro: { value: Buffer.from('0000000007026106', 'hex') },
    inProtobuf: { value: Buffer.from('0a01611003', 'hex') },
    cloudEvents: { value, headers: { ce_type: 'paid', ce_source: '/shop', ce_id: 'e1' } },
    debezium: { value, headers: { type: 'paid', id: 'e1' } },
    compacted: { key: 'a', value: null },
    routed: { value, routingKey: 'order.paid' },
  }
  expect(Object.keys(topics).sort()).toEqual(Object.keys(foreign).sort())
  const worker = hf.worker([])
  for (const [name, theirs] of Object.entries(foreign)) {
    const topic = topics[name] as (typeof topics)[string]
    const [type, data] =
      theirs.value === null ? (['deleted', { id: 'a' }] as const) : (['paid', order] as const)
    await hf.transaction((tx) => topic.publish(tx, type, data, { id: 'e1' }))
    await worker.drain({ idleMs: 0 })
    expect(sent.at(-1), name).toMatchObject({
      value: theirs.value === null ? null : Buffer.from(theirs.value),
      key: Buffer.from('a'),
      headers: { ...theirs.headers, 'holdfast-id': 'e1' },
      routingKey: theirs.routingKey,
    })
    const consumer = topic.consumer('c', {
      [type]: (tx: OwnTransaction, read: unknown) => record(tx, `${name} ${JSON.stringify(read)}`),
    })
    // The third record has a new offset. Only an id in the format reveals that it is a duplicate.
    for (const id of ['0/1', '0/1', '0/2']) await consumer.handle({ ...theirs, id })
    const own = (await effects()).filter((effect) => effect.startsWith(`${name} `))
    expect(own).toEqual(Array(theirs.headers ? 1 : 2).fill(`${name} ${JSON.stringify(data)}`))
  }

  const sources = topics.cloudEvents?.consumer('sources', { paid: (tx) => record(tx, 'of a source') })
  const cloudEvent = (ce_source: string, ce_type: string) =>
    sources?.handle({ id: `${ce_source} ${ce_type}`, value, headers: { ce_id: '1', ce_source, ce_type } })
  for (const source of ['/north', '/south']) await cloudEvent(source, 'paid')
  await cloudEvent('/east', 'viewed')
  await expect(cloudEvent('/west', 'refunded')).rejects.toMatchObject({ code: 'HANDLER_MISSING' })
  expect((await effects()).filter((effect) => effect === 'of a source')).toHaveLength(2)
})

describe.each(inThisRun(storeKinds))('encode and decode on %s', (kind) => {
  it('keeps the exact bytes while a record is parked and while it is a dead letter', async () => {
    const { hf, effects } = await freshShop(kind)
    const encode = () => ({ key: BINARY, value: BINARY, headers: { bytes: BINARY } })
    await hf.transaction((tx) =>
      hf.topic('t', { ...common, encode }).publish(tx, 'placed', { id: 'a', n: 1 }),
    )
    const seen: unknown[] = []
    const decode = ({ key, value, rawHeaders }: BrokerRecord) => {
      seen.push([key, value, rawHeaders])
      if (seen.length === 1) return Promise.reject(new Error('the registry is down'))
      if (seen.length === 2) throw new Error('a mistake in decode')
      return { type: 'placed', data: { id: 'a', n: 1 } }
    }
    const consumer = hf.topic('t', { ...common, decode }).consumer('c', {
      placed: (tx, _, { key, headers }) => record(tx, `${key} ${Object.keys(headers)}`),
    })
    const worker = hf.worker([consumer])
    await worker.drain()
    const admin = createAdmin(hf)
    const [letter, ...others] = (await admin.deadLetters())?.items ?? []
    expect(others).toEqual([])
    expect(await admin.deadLetter(letter?.id as string)).toMatchObject({
      attempts: 2,
      payload: { text: expect.stringContaining(BINARY.toString('base64')) },
    })
    await admin.run({ action: 'dead-letters.retry', filter: { topic: 't' } }, { actor: 'test' })
    await worker.drain()
    expect(seen).toEqual(Array(3).fill([BINARY, BINARY, [['bytes', BINARY]]]))
    expect(await effects()).toEqual(['a bytes'])
  })

  it('relays each topic to its own broker, and uses up no attempts while a destination is unavailable', async () => {
    const [company, sent] = [memoryBroker(), [] as string[]]
    let failures = 0
    const handle = ({ key }: { key: string | null }) => {
      if (key !== 'down' || ++failures > 3) return sent.push(key as string)
      throw new HoldfastError('DESTINATION_UNAVAILABLE', { broker: 'own', destination: 'it', reason: 'down' })
    }
    const { hf, orders, effects } = await freshShop(kind, {
      brokers: {
        company: () => company,
        own: () => directBroker({ handle }),
        broken: () => Promise.reject(new Error('no')),
      },
    })
    const [shared, direct] = [
      hf.topic('shared', { ...common, broker: 'company' }),
      hf.topic('direct', { ...common, broker: 'own' }),
    ]
    await hf.transaction(async (tx) => {
      await orders.publish(tx, 'placed', { id: 'local', n: 1 })
      await shared.publish(tx, 'placed', { id: 'shared', n: 1 })
      for (const id of ['down', 'up']) await direct.publish(tx, 'placed', { id, n: 1 })
    })
    const placed = (tx: OwnTransaction, { id }: { id: string }) => record(tx, id)
    const relay = { retry: { maxAttempts: 1, initialDelayMs: 5, maxDelayMs: 5 } }
    void hf.worker([orders.consumer('c', { placed }), shared.consumer('c', { placed })], { relay }).start()
    await until(async () => (await effects()).length === 2 && sent.length === 2)
    expect(company.messages.map(({ topic }) => topic)).toEqual(['shared'])
    expect((await createAdmin(hf).deadLetters())?.items).toEqual([])
  })
})

it('does not round a large integer, and delivers a large number unchanged', async () => {
  const { hf, orders, effects } = await freshShop('sqlite')
  const value = '{"type":"placed","data":{"id":"a","n":1234567890123456789}}'
  const placed = (tx: OwnTransaction, { n }: { n: number | bigint }) => record(tx, `${typeof n} ${n}`)
  const consumer = orders.consumer('c', { placed })
  await expect(consumer.handle({ id: '1', value })).rejects.toMatchObject({ code: 'MESSAGE_INVALID' })
  const exact = hf.topic('exact', { events: { placed: v.object({ n: v.bigint() }) }, key: () => 'k' })
  await exact.consumer('c', { placed }).handle({ id: '1', value })
  await hf.transaction((tx) => orders.publish(tx, 'placed', { id: 'a', n: 1e20 }))
  await hf.worker([consumer]).drain()
  expect(await effects()).toEqual(['bigint 1234567890123456789', `number ${1e20}`])
})

it('prunes the expired inbox records of a consumer with subscribe: false', async () => {
  const { hf, orders, effects } = await freshShop('sqlite')
  const consumer = orders.consumer('c', { placed: (tx, { id }) => record(tx, id) }, { subscribe: false })
  const value = '{"type":"placed","data":{"id":"handled","n":1}}'
  await expect(consumer.handle({ value })).rejects.toThrow('needs an id')
  await hf.transaction((tx) => orders.publish(tx, 'placed', { id: 'published', n: 1 }))
  const worker = hf.worker([consumer])
  for (const days of [1, 7, 0]) {
    await consumer.handle({ value, headers: { 'holdfast-id': Buffer.from('1') } })
    await advance(worker, days * 86_400_000)
  }
  expect(await effects()).toEqual(['handled', 'handled'])
})

it.each([
  [{ broker: 'kafka' }, 'has no entry "kafka"'],
  [{ decode: (): undefined => undefined }, 'needs encode'],
  [{ encode: () => ({ value: { n: 1 } }) }, 'value from encode() must be'],
  [{ encode: () => ({ value: '', subject: 's' }) }, 'unknown field "subject"'],
  [{ encode: () => ({ value: 'x'.repeat(101) }), maxPayloadBytes: 100 }, 'the limit is 100'],
  [{ encode: () => ({ value: '' }), decode: () => ({ type: 'placed', data: {} }) }, '$.id'],
])(
  'publishing fails before the commit if the topic definition is invalid: %j',
  async (definition, problem) => {
    const { hf } = await freshShop('sqlite')
    const publishing = hf.transaction((tx) =>
      hf.topic('t', { ...common, ...(definition as object) }).publish(tx, 'placed', { id: 'a', n: 1 }),
    )
    await expect(publishing).rejects.toThrow(problem)
  },
)
