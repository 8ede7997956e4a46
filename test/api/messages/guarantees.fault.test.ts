/** The guarantees of the path from `publish` to the handler. */

import pg from 'pg'
import { describe, expect, it, onTestFinished } from 'vitest'
import { keepState } from '#support/go-back'
import { inThisRun, storeKinds } from '#support/stores'
import { until } from '#support/wait'
import { memoryBroker } from '../../../src/api/testing/index.ts'
import { deferred } from '../../../src/core/time/deferred.ts'
import { holdfast as onPg } from '../../../src/integrations/libraries/pg.ts'
import type { OwnTransaction } from '../../../src/store/store.ts'
import { freshShop, Order, type openShop, record } from './shop.ts'

type Shop = ReturnType<typeof openShop>
const range = (length: number, from = 0) => Array.from({ length }, (_, i) => from + i)
const place = ({ hf, orders }: Shop, id: string, ns: readonly number[]) =>
  hf.transaction(async (tx) => {
    for (const n of ns) await orders.publish(tx, 'placed', { id, n })
  })
const placed = (tx: OwnTransaction, { id, n }: { id: string; n: number }) => record(tx, `${id}${n}`)
const has = (shop: Shop, count: number) => until(async () => (await shop.effects()).length >= count)

/** Opens a transaction that already has a transaction id. */
async function begin({ url }: Shop) {
  const pool = new pg.Pool({ connectionString: url })
  const orders = onPg(pool).topic('orders', { events: { placed: Order }, key: (order) => order.id })
  const client = await pool.connect()
  await client.query('begin')
  await client.query('select pg_current_xact_id()')
  onTestFinished(() => pool.end())
  return {
    place: (id: string, n: number) => orders.publish(client, 'placed', { id, n }),
    commit: () => client.query('commit').finally(() => client.release()),
  }
}

it('keeps the order of a key while its destination is unavailable', async () => {
  const broker = memoryBroker()
  const publish = broker.publish.bind(broker)
  let outages = 1
  broker.publish = async (batch, options) =>
    outages-- > 0
      ? batch.map(() => ({ kind: 'unavailable', error: new Error('the partition has no leader') }))
      : publish(batch, options)
  const shop = await freshShop('postgres', { broker: () => broker })
  await place(shop, 'a', [1, 2, 3])
  await shop.hf.worker([shop.orders.consumer('c', { placed })]).start()
  await has(shop, 3)
  expect(await shop.effects()).toEqual(['a1', 'a2', 'a3'])
})

it.each(['queue', 'broker'])(
  'an uncommitted event does not delay other events, and is delivered through the %s once it commits',
  async (way) => {
    const shop = await freshShop('postgres', way === 'broker' ? { broker: () => memoryBroker() } : {})
    await shop.hf.worker([shop.orders.consumer('c', { placed })]).start()
    const [late, older] = [await begin(shop), await begin(shop)]
    await late.place('a', 1)
    await place(shop, 'b', [1])
    await has(shop, 1)
    await late.commit()
    await place(shop, 'a', [2])
    await older.place('a', 3)
    await older.commit()
    await has(shop, 4)
    expect(await shop.effects()).toEqual(['b1', 'a1', 'a2', 'a3'])
  },
)

it('handles other keys of a partition while one handler is slow', async () => {
  const shop = await freshShop('postgres')
  const resumed = deferred<void>()
  const consumer = shop.orders.consumer('c', {
    placed: (tx, order) => (order.id === 'slow' ? resumed.promise : placed(tx, order)),
  })
  await shop.hf.worker([consumer], { queue: { partitions: 1 } }).start()
  await place(shop, 'slow', [1, 2])
  await place(shop, 'a', range(300))
  await has(shop, 300)
  resumed.resolve()
})

describe.each(inThisRun(storeKinds))('the queue on %s', (kind) => {
  it('parks a key with more failing messages than the prefetch, and keeps its order', async () => {
    const shop = await freshShop(kind)
    let isBroken = true
    const consumer = shop.orders.consumer(
      'c',
      {
        placed: (tx, order) =>
          isBroken && order.id === 'bad' ? Promise.reject(new Error('no')) : placed(tx, order),
      },
      { prefetch: 16, retry: { maxAttempts: 1_000, initialDelayMs: 100, maxDelayMs: 200 } },
    )
    await place(shop, 'bad', range(100))
    await place(shop, 'a', range(20))
    await shop.hf.worker([consumer], { queue: { partitions: 1 } }).start()
    await has(shop, 20)
    isBroken = false
    await place(shop, 'bad', range(20, 100))
    await has(shop, 140)
    expect((await shop.effects()).slice(20)).toEqual(range(120).map((n) => `bad${n}`))
  })

  it('delivers retained messages to a consumer that is added later, and skips a duplicate id', async () => {
    const shop = await freshShop(kind)
    const { hf, orders } = shop
    const repeat = () =>
      hf.transaction((tx) => orders.publish(tx, 'placed', { id: 'a', n: 2 }, { id: 'mine' }))
    const [batch, latest] = [
      orders.batchConsumer('batch', async (tx, events) => {
        for (const { data } of events) await placed(tx, data)
      }),
      orders.consumer('latest', { placed }, { from: 'latest' }),
    ]
    await place(shop, 'a', [1])
    await repeat()
    await repeat()
    await hf.worker([]).drain()
    await hf.worker([orders.consumer('late', { placed }), latest]).drain()
    await hf.worker([batch]).drain()
    expect(await shop.effects()).toEqual(['a1', 'a2', 'a1', 'a2'])
  })

  it('delivers large messages in order and in small batches', async () => {
    const { hf } = await freshShop(kind)
    const topic = hf.topic('large', { events: { placed: Order }, key: () => 'k' })
    for (const n of range(20))
      await hf.transaction((tx) => topic.publish(tx, 'placed', { id: 'x'.repeat(900_000), n }))
    const [seen, sizes]: [number[], number[]] = [[], []]
    await hf
      .worker([
        topic.batchConsumer(
          'c',
          (_tx, events) => sizes.push(events.length) && seen.push(...events.map(({ data }) => data.n)),
        ),
      ])
      .drain()
    expect(seen).toEqual(range(20))
    expect(Math.max(...sizes)).toBeLessThanOrEqual(10)
  })

  it('handles each surviving message once and in order after the store has lost commits', async () => {
    const shop = await freshShop(kind)
    const resumed = deferred<void>()
    let isWaiting = false
    const consumer = shop.orders.consumer('c', {
      async placed(tx, order) {
        isWaiting = order.n === 103 && kind === 'postgres' // a waiting handler would lock the SQLite file
        if (isWaiting) await resumed.promise
        await placed(tx, order)
      },
    })
    await place(shop, 'a', range(5))
    await shop.hf.worker([]).drain()
    const goBack = await keepState(shop.url)
    await shop.hf.worker([consumer], { ttlMs: 2_000 }).start()
    await until(() => place(shop, 'a', range(10, 100)).then(() => true))
    await until(async () => isWaiting || (await shop.effects()).length === 15)
    await goBack()
    // These messages get the offsets of the lost ones.
    await until(() => place(shop, 'a', range(20, 5)).then(() => true))
    resumed.resolve()
    await has(shop, 25)
    expect(await shop.effects()).toEqual(range(25).map((n) => `a${n}`))
  })
})
