import { PGlite } from '@electric-sql/pglite'
import { holdfast as onPglite } from 'holdfast/pglite'
import { describe, expect, it, onTestFinished, vi } from 'vitest'
import { storeKinds } from '#support/stores'
import { DISTANT_CRON } from '#support/time/distant-cron'
import { until } from '#support/wait'
import { advance, memoryBroker } from '../../../src/api/entries/testing.ts'
import { databaseBroker, directBroker, silentLog } from '../../../src/index.ts'
import { holdfast as runCommand } from '../../cli/run.ts'
import { emptyAddress, freshShop, Order, openShop, record } from './shop.ts'

const DAY_MS = 86_400_000

describe.each(storeKinds)('a worker on %s', (kind) => {
  it('runs retries and follow-up work in drain(), and fast-forwards sleeps, delays, schedules and retention in advance()', async () => {
    const { hf, orders, effects } = await freshShop(kind)
    const hold = hf.saga('hold', async (s) => {
      await s.transaction('hold', (tx) => record(tx, 'held'))
      await s.sleep('wait', 15 * 60_000)
      await s.transaction(
        'release',
        async (tx) => void (await orders.publish(tx, 'cancelled', { id: 'a', n: 2 })),
      )
    })
    const consumer = orders.consumer('c', {
      async placed(tx, _order, { attempt }) {
        if (attempt < 3) throw new Error('not yet')
        await hold.start(tx, undefined)
      },
      cancelled: (tx, { n }) => record(tx, `cancelled ${n}`),
    })
    // The tick is months away on every date, so only the last jump reaches it.
    const worker = hf.worker([hold, consumer, hf.cron('yearly', DISTANT_CRON, (tx) => record(tx, 'tick'))])
    const place = () =>
      hf.once({ scope: 'ann', idempotencyKey: 'k' }, async (tx) => {
        await orders.publish(tx, 'placed', { id: 'a', n: 1 })
        await orders.publish(tx, 'cancelled', { id: 'a', n: 1 }, { delayMs: 60_000 })
      })
    await place()
    expect(await worker.drain()).toBe(true)
    expect([await effects(), worker.health().state]).toEqual([['held'], 'stopped'])
    await advance(worker, 60_000)
    expect(await effects()).toEqual(['held', 'cancelled 1'])

    await worker.start()
    await advance(worker, 14 * 60_000)
    expect([(await effects()).at(-1), worker.health().state]).toEqual(['cancelled 2', 'working'])
    await advance(worker, 366 * DAY_MS)
    expect((await effects()).at(-1)).toBe('tick')
    const prefix = kind === 'sqlite' ? 'holdfast_' : 'holdfast.holdfast_'
    const old = `select 1 from ${prefix}queue_message union all select 1 from ${prefix}work where name = 'hold'
      union all select 1 from ${prefix}idempotency_record where scope like 'inbox/%' or scope like 'once%'`
    expect(await hf.transaction((tx) => tx.query(old))).toEqual([])
  })

  it('returns false from drain if time runs out, and loses nothing', async () => {
    const { hf, orders, effects } = await freshShop(kind)
    let isBroken = true
    const retry = { maxAttempts: 1_000, initialDelayMs: 20, maxDelayMs: 20 }
    const placed = (tx: Parameters<typeof record>[0]) =>
      isBroken ? Promise.reject(new Error('no')) : record(tx, 'done')
    const worker = hf.worker([orders.consumer('c', { placed }, { retry })])
    await hf.transaction((tx) => orders.publish(tx, 'placed', { id: 'a', n: 1 }))
    expect(await worker.drain({ timeoutMs: 300 })).toBe(false)
    isBroken = false
    expect(await Promise.all([worker.drain(), worker.drain()])).toEqual([true, true])
    expect(await effects()).toEqual(['done'])
  })

  it('waits for missing tables in start(), but throws in drain()', async () => {
    const { hf, orders } = openShop(await emptyAddress(kind))
    const worker = hf.worker([orders.consumer('c', { placed() {} })])
    await expect(worker.drain()).rejects.toMatchObject({ code: 'SCHEMA_VERSION_MISMATCH' })
    const started = worker.start()
    await until(() => worker.health().lastError?.startsWith('SCHEMA_VERSION_MISMATCH'))
    await hf.migrate()
    await started
    expect(Object.keys(worker.health().parts)).toEqual(['worker', 'relay', 'consumer:orders/c'])
    await hf.close()
    expect(worker.health().state).toBe('stopped')
  })

  it('handles no event twice after the queue options change, or after its own database is configured as the broker', async () => {
    const { hf, url, orders, effects } = await freshShop(kind)
    const billing = (topic: typeof orders) =>
      topic.consumer('billing', { placed: (tx, { n }) => record(tx, `${n}`) })
    await hf.transaction(async (tx) => {
      await orders.publish(tx, 'placed', { id: 'a', n: 1 })
      await orders.publish(tx, 'placed', { id: 'a', n: 2 }, { delayMs: 60_000 })
    })
    await hf.worker([billing(orders)]).drain()
    await hf.worker([billing(orders)], { queue: { maxPollIntervalMs: 100 } }).drain()
    const next = openShop(url, { broker: () => databaseBroker(hf) })
    await advance(next.hf.worker([billing(next.orders)]), 60_000)
    expect(await effects()).toEqual(['1', '2'])
  })

  it('moves to a broker in a rolling deploy, with each effect once and in order', async () => {
    const old = await freshShop(kind)
    const broker = memoryBroker({ partitions: 3 })
    const next = openShop(old.url, { broker: () => broker })
    let isStuck = true
    const workerOf = ({ hf, orders }: typeof old) =>
      hf.worker(
        ['billing', 'slow'].map((name) =>
          orders.consumer(
            name,
            {
              placed: (tx, { id, n }) =>
                isStuck && name === 'slow' && id < 'k4'
                  ? Promise.reject(new Error('no'))
                  : record(tx, `${name} ${id} ${n}`),
            },
            { retry: { maxAttempts: 1_000, initialDelayMs: 200, maxDelayMs: 200 } },
          ),
        ),
      )
    const keys = ['k0', 'k1', 'k2', 'k3', 'k4', 'k5']
    let rounds = 0
    const publish = async (count: number) => {
      await old.hf.transaction(async (tx) => {
        for (let n = rounds; n < rounds + count; n++)
          for (const id of keys) await old.orders.publish(tx, 'placed', { id, n }, { id: `${id}/${n}` })
      })
      rounds += count
    }
    const has = (what: string) => until(async () => (await old.effects()).includes(what), { what })
    const [before, after, relayOnly] = [workerOf(old), workerOf(next), old.hf.worker([])]
    await old.hf.transaction((tx) =>
      old.orders.publish(tx, 'placed', { id: 'late', n: 0 }, { delayMs: 60_000 }),
    )

    await before.start()
    await publish(3) // four keys are parked
    await has('slow k5 2')
    await after.start()
    await publish(3) // both versions run
    await has('slow k5 5')
    expect(broker.messages).toEqual([])
    await relayOnly.start()
    await Promise.all([before.stop(), after.stop()])
    await publish(20) // queued
    await relayOnly.drain()
    await relayOnly.stop()
    await publish(3) // unsent
    await old.hf.transaction((tx) => old.orders.publish(tx, 'placed', { id: 'k5', n: 0 }, { id: 'k5/0' }))
    await after.start()
    await before.start() // an old process restarts
    await publish(3)
    await has(`slow k5 ${rounds - 1}`) // parked keys do not delay the move
    await until(() => before.health().lastError?.startsWith('ROUTE_CHANGED'))
    isStuck = false
    await advance(after, 60_000)

    const effects = await old.effects()
    for (const name of ['billing', 'slow'])
      for (const id of [...keys, 'late']) {
        const expected = Array.from({ length: id === 'late' ? 1 : rounds }, (_, n) => `${name} ${id} ${n}`)
        expect(effects.filter((what) => what.startsWith(`${name} ${id} `))).toEqual(expected)
      }
    expect(broker.messages).toHaveLength(6 * 6 + 2)

    await after.stop() // switch back to the database's queue
    await publish(1)
    expect((await runCommand(['route', '--reset', '--store', old.url])).out).toContain('the queue')
    await has(`billing k5 ${rounds - 1}`)
  })

  it('warns if unread events remain in the database queue after a switch to a broker, and lets another service read them', async () => {
    const old = await freshShop(kind)
    const shared = await freshShop(kind)
    const payments = await freshShop(kind, { broker: () => databaseBroker(old.hf) })
    const topicOf = ({ hf }: typeof old, name: string) =>
      hf.topic(name, { events: { placed: Order }, key: ({ id }) => id })
    const consumerOf = (shop: typeof old, name: string) => topicOf(shop, name).consumer('c', { placed() {} })
    const publisher = openShop(old.url)
    for (const name of ['read-before', 'read-afterwards'])
      await topicOf(publisher, name).publish(publisher.hf, 'placed', { id: 'a', n: 1 })
    await old.orders.publish(old.hf, 'placed', { id: 'a', n: 1 })
    await old.hf.worker([consumerOf(old, 'read-before')]).drain()

    const warn = vi.fn()
    const next = openShop(old.url, { broker: () => databaseBroker(shared.hf), log: { ...silentLog, warn } })
    await next.orders.publish(next.hf, 'cancelled', { id: 'a', n: 2 })
    await next.hf.worker([consumerOf(next, 'read-afterwards')]).drain()
    expect(warn.mock.calls.filter(([text]) => text.includes('databaseBroker'))).toEqual([
      [expect.stringContaining('not sent to the broker'), expect.objectContaining({ topics: 'orders' })],
    ])
    expect((await runCommand(['status', '--store', old.url])).out).toContain('databaseBroker')

    const pay = ({ hf, orders }: typeof old) => {
      const consumer = orders.consumer('pay', {
        placed: (tx) => record(tx, 'charge'),
        cancelled: (tx) => record(tx, 'refund'),
      })
      return hf.worker([consumer]).drain()
    }
    await pay(payments)
    await runCommand(['route', '--reset', '--store', payments.url])
    await pay(openShop(payments.url, { broker: () => databaseBroker(shared.hf) }))
    expect(await payments.effects()).toEqual(['charge', 'refund'])
  })

  it('keeps events in the outbox if its relay still targets the database queue after the switch to a broker', async () => {
    const { hf, orders, effects } = await freshShop(kind)
    const table = (name: string) => `${kind === 'sqlite' ? '' : 'holdfast.'}holdfast_${name}`
    const worker = hf.worker([orders.consumer('c', { placed: (tx) => record(tx, 'handled') })])
    await worker.start()
    await hf.transaction((tx) => tx.execute(`update ${table('queue_head')} set broker = 'kafka'`))
    await hf.transaction((tx) => orders.publish(tx, 'placed', { id: 'a', n: 1 }))
    await until(() => worker.health().parts.relay?.state === 'waiting')
    expect(await hf.transaction((tx) => tx.query(`select topic from ${table('outbox')}`))).toHaveLength(1)
    expect(await effects()).toEqual([])
  })
})

it('a consumer with from: latest misses no event during the switch from the database queue to a broker', async () => {
  const [old, shared] = [await freshShop('sqlite'), await freshShop('sqlite')]
  // Like Kafka and NATS, this broker does not know a group before its first subscription.
  const { prepareGroup: _, ...broker } = databaseBroker(shared.hf)
  const next = openShop(old.url, { broker: () => broker })
  const workerOf = ({ hf, orders }: typeof old) =>
    hf.worker([orders.consumer('c', { placed: (tx, { id }) => record(tx, id) }, { from: 'latest' })])
  await workerOf(old).drain()
  await old.hf.transaction((tx) => old.orders.publish(tx, 'placed', { id: 'a', n: 1 }))
  await next.hf.worker([]).drain({ idleMs: 0 })
  await workerOf(next).drain()
  expect(await old.effects()).toEqual(['a'])
})

it('drain() and advance() work on PGlite, which has only one session', async () => {
  const db = new PGlite()
  const hf = onPglite(db)
  onTestFinished(() => hf.close().then(() => db.close()))
  await hf.migrate()
  const seen: string[] = []
  const orders = hf.topic('orders', { events: { placed: Order }, key: (order) => order.id })
  const hold = hf.saga('hold', async (s) => {
    await s.sleep('wait', DAY_MS)
    await s.transaction('place', (tx) => orders.publish(tx, 'placed', { id: 'late', n: 1 }))
  })
  const worker = hf.worker([hold, orders.consumer('c', { placed: (_tx, { id }) => seen.push(id) })])
  await db.transaction(async (tx) => {
    await orders.publish(tx, 'placed', { id: 'now', n: 1 })
    await hold.start(tx, undefined)
  })
  expect([await worker.drain(), seen]).toEqual([true, ['now']])
  await advance(worker, DAY_MS)
  expect(seen).toEqual(['now', 'late'])
})

it('carries events through a queue in another database', async () => {
  const shared = await freshShop('sqlite')
  const broker = () => databaseBroker(shared.hf)
  const [shop, billing] = [await freshShop('sqlite', { broker }), await freshShop('sqlite', { broker })]
  await shop.hf.transaction((tx) => shop.orders.publish(tx, 'placed', { id: 'a', n: 1 }))
  await shop.hf.worker([]).drain({ idleMs: 0 })
  const worker = billing.hf.worker([billing.orders.consumer('c', { placed: (tx, { id }) => record(tx, id) })])
  await worker.start()
  await until(async () => (await billing.effects()).join() === 'a')
})

it('worker.start() throws and the worker stops after a startup error that retrying cannot fix', async () => {
  const { hf, orders } = await freshShop('sqlite', { broker: () => directBroker({ handle() {} }) })
  const worker = hf.worker([orders.consumer('c', { placed() {} })])
  await expect(worker.start()).rejects.toMatchObject({ code: 'UNSUPPORTED' })
  expect(worker.health().parts.relay?.state).toBe('stopped')
})
