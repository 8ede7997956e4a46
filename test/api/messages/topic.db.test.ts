import * as v from 'valibot'
import { describe, expect, it } from 'vitest'
import { z } from 'zod'
import { inThisRun, storeKinds } from '#support/stores'
import { advance } from '../../../src/api/entries/testing.ts'
import { internalsOf } from '../../../src/api/internals.ts'
import { sql } from '../../../src/index.ts'
import { freshShop, Order, openShop, record } from './shop.ts'

describe.each(inThisRun(storeKinds))('topics on %s', (kind) => {
  it('handles the events of a key in order after a backlog, whatever their types', async () => {
    const { hf, orders } = await freshShop(kind)
    await hf.transaction(async (tx) => {
      for (let n = 0; n < 200; n++) await orders.publish(tx, 'placed', { id: `o${n}`, n })
      for (let n = 0; n < 200; n += 10) await orders.publish(tx, 'cancelled', { id: `o${n}`, n })
    })
    const placed = new Set<string>()
    const wasPlaced: boolean[] = []
    const shipping = orders.consumer('shipping', {
      placed: (_tx, { id }) => placed.add(id),
      cancelled: (_tx, { id }) => wasPlaced.push(placed.has(id)),
    })
    const batches: number[] = []
    const audit = orders.batchConsumer('audit', (_tx, events) => batches.push(events.length), {
      maxBatchSize: 7,
    })
    expect(await hf.worker([shipping, audit]).drain()).toBe(true)
    expect(wasPlaced).toEqual(Array(20).fill(true))
    expect(batches.reduce((sum, size) => sum + size)).toBe(220)
    expect(Math.max(...batches)).toBe(7)
  })

  it('rejects events that the consumer could not read before they commit, and delivers the rest', async () => {
    const { hf, effects } = await freshShop(kind)
    const events = {
      date: z.object({ at: z.date() }),
      coerced: z.object({ at: z.coerce.date() }),
      big: z.object({ n: z.bigint() }),
      slow: z.object({ n: z.number() }).refine(async ({ n }) => n > 0),
    }
    const topic = hf.topic('t', { events, key: () => 'k', order: 'commit', maxPayloadBytes: 100 })
    const keyless = hf.topic('u', { events, key: () => undefined as never })
    const at = new Date(1e12)
    const refused: [string, Parameters<typeof hf.transaction>[0]][] = [
      ['PAYLOAD_INVALID', (tx) => topic.publish(tx, 'date', { at })],
      ['PAYLOAD_INVALID', (tx) => topic.publish(tx, 'big', { n: 1n })],
      ['PAYLOAD_INVALID', (tx) => topic.publish(tx, 'slow', { n: 1, more: 'x'.repeat(65) } as never)],
      ['PAYLOAD_INVALID', (tx) => void topic.publish(tx, 'slow', { n: 0 })], // a forgotten await
      ['CONFIG_INVALID', (tx) => topic.publish(tx, 'constructor' as never, {} as never)],
      ['CONFIG_INVALID', (tx) => topic.publish(tx, 'coerced', { at }, { key: 'other' } as never)],
      ['CONFIG_INVALID', (tx) => keyless.publish(tx, 'coerced', { at })],
    ]
    await expect(hf.transaction((tx) => topic.publish(tx, 'date', { at }))).rejects.toThrow(
      '$.at: a Date, which consumers',
    )
    for (const [code, publish] of refused) {
      const attempt = hf.transaction(async (tx) => {
        await record(tx, 'refused')
        return publish(tx)
      })
      await expect(attempt).rejects.toMatchObject({ code })
    }
    await hf.transaction((tx) => topic.publish(tx, 'coerced', { at }, { id: 'e1', headers: { a: 'b' } }))
    const seen: unknown[] = []
    await hf.worker([topic.consumer('c', { coerced: (_tx, data, event) => seen.push(data, event) })]).drain()
    expect(seen).toMatchObject([{ at }, { id: 'e1', key: 'k', headers: { a: 'b' }, attempt: 1 }])
    expect(await effects()).toEqual([])
  })

  it('skips an event whose type has no handler, but keeps an event of an undeclared type for a newer worker', async () => {
    const { hf, orders, url, effects } = await freshShop(kind)
    const next = openShop(url).hf
    const newer = next.topic('orders', { events: { placed: Order, paid: Order }, key: (order) => order.id })
    await hf.transaction((tx) => orders.publish(tx, 'cancelled', { id: 'a', n: 0 }))
    await next.transaction(async (tx) => {
      await newer.publish(tx, 'paid', { id: 'a', n: 1 })
      await newer.publish(tx, 'placed', { id: 'a', n: 2 })
    })
    const retry = { initialDelayMs: 60_000, maxDelayMs: 60_000 }
    await hf.worker([orders.consumer('c', { placed: (tx) => record(tx, 'old') }, { retry })]).drain()
    expect(await effects()).toEqual([])
    const consumer = newer.consumer(
      'c',
      { paid: (tx) => record(tx, 'paid'), placed: (tx) => record(tx, 'placed') },
      { retry },
    )
    await advance(next.worker([consumer]), 60_000)
    expect(await effects()).toEqual(['paid', 'placed'])
  })

  it("turns an event into a dead letter if the consumer's schema rejects it in every attempt", async () => {
    const { hf, orders } = await freshShop(kind)
    const strict = hf.topic('orders', { events: { placed: v.object({ sku: v.string() }) }, key: () => 'k' })
    await hf.transaction((tx) => orders.publish(tx, 'placed', { id: 'a', n: 1 }))
    await hf.worker([strict.consumer('c', { placed() {} }, { retry: { maxAttempts: 2 } })]).drain()
    const { store } = internalsOf('test', hf)
    const rows = await store.read(sql`select attempts, payload from ${store.table('dead_letter')}`)
    expect(rows).toEqual([{ attempts: 2, payload: '{"type":"placed","data":{"id":"a","n":1}}' }])
  })
})

it('rejects invalid arguments when topics, consumers and workers are defined', () => {
  const { hf, orders } = openShop('sqlite:never-opened.db')
  const consumer = orders.consumer('c', { placed() {} })
  const saga = hf.saga('s', async () => {})
  const cases: [string, () => unknown][] = [
    ['name must be', () => hf.topic('', { events: { a: Order }, key: () => 'k' })],
    ['key must be a function', () => hf.topic('t', { events: { a: Order } } as never)],
    ['at least one event', () => hf.topic('t', { events: {}, key: () => 'k' })],
    ['events.a must implement', () => hf.topic('t', { events: { a: {} as never }, key: () => 'k' })],
    ['has no event "plcaed"', () => orders.consumer('c', { plcaed() {} } as never)],
    ['at least one event', () => orders.consumer('c', {})],
    ['name must be', () => orders.consumer('', { placed() {} })],
    [
      'concurrencyPerWorker must be',
      () => orders.consumer('c', { placed() {} }, { concurrencyPerWorker: 0 }),
    ],
    ['prefetch must be', () => orders.consumer('c', { placed() {} }, { prefetch: 65_536 })],
    ['unknown option "topic"', () => orders.consumer('c', { placed() {} }, { topic: 'x' } as never)],
    ['listed twice', () => hf.worker([consumer, orders.consumer('c', { cancelled() {} })])],
    ['listed twice', () => hf.worker([saga, hf.cron('s', '@daily', () => {})])],
    ['another holdfast()', () => openShop('sqlite:never-opened.db').hf.worker([consumer])],
    ['entry 1 must be', () => hf.worker([consumer, orders as never])],
    ['batchSize must be', () => hf.worker([], { relay: { batchSize: 0 } })],
    ['relay must be an object, got null', () => hf.worker([], { relay: null as never })],
    ['queue must be an object, got an array', () => hf.worker([], { queue: [] as never })],
    ['relay must be an object, got 5', () => hf.worker([], { relay: 5 as never })],
    [
      'retry must be an object, got null',
      () => orders.consumer('c', { placed() {} }, { retry: null as never }),
    ],
    ['retentionMs must be', () => orders.consumer('c', { placed() {} }, { retentionMs: -1 })],
    ['unknown option "queue.retentionMs"', () => hf.worker([], { queue: { retentionMs: 1 } as never })],
    ['unknown option "relay.autostart"', () => hf.worker([], { relay: { autostart: true } as never })],
    ['broker must be a function', () => openShop('sqlite:never-opened.db', { broker: {} as never })],
  ]
  for (const [message, define] of cases) expect(define).toThrow(message)
})

it('reports all invalid options of a call in one error', async () => {
  const { hf } = openShop('sqlite:never-opened.db')
  const relay = { batchsize: 1, retry: { max: 1 }, minPollIntervalMs: 0 } as never
  expect(() => hf.worker([], { relay })).toThrow(
    /^hf.worker: unknown option "relay.batchsize".*unknown option "relay.retry.max".*relay.minPollIntervalMs must be/s,
  )
  const options = { timeoutMs: -1, retry: { maxAttempts: 1.5 }, isolation: 'chaos', timeout: 5 } as never
  const error = await hf.transaction(() => {}, options).catch((thrown) => thrown)
  expect(error).toMatchObject({ code: 'CONFIG_INVALID', outcome: 'not-applied' })
  expect(error.details.problems).toHaveLength(4)
})

it('hf.once rejects a key or a scope that is too long to store', async () => {
  const { hf } = openShop('sqlite:never-opened.db')
  for (const request of [
    { idempotencyKey: 'k'.repeat(401) },
    { idempotencyKey: 'k', scope: 's'.repeat(161) },
  ])
    await expect(hf.once(request, () => {})).rejects.toThrow(/^hf.once: (idempotencyKey|scope) must/)
})

it('does not suggest a PostgreSQL-only option as the fix for a misspelled option on SQLite', () => {
  const open = (options: object) => () => openShop('sqlite:never-opened.db', options)
  expect(open({ schema: 'a' })).toThrow('holdfast: the schema option needs PostgreSQL')
  expect(open({ shema: 'a' })).toThrow(/^holdfast: unknown option "shema" \(known: once, /)
})
