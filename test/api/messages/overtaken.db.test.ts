/** An old event never overwrites the result of a newer event with the same key. */
import * as v from 'valibot'
import { describe, expect, it } from 'vitest'
import { inThisRun, storeKinds } from '#support/stores'
import { until } from '#support/wait'
import { createAdmin } from '../../../src/api/entries/admin.ts'
import type { OwnTransaction } from '../../../src/index.ts'
import { holdfast as runCommand } from '../../cli/run.ts'
import { freshShop, Order, openShop, record } from './shop.ts'

const ANN = { actor: 'ann' }
const RETRY_ALL = { action: 'dead-letters.retry', filter: { all: true } } as const

describe.each(inThisRun(storeKinds))('on %s', (kind) => {
  it.each(['consumer', 'batchConsumer'] as const)(
    "an event that an old %s's schema rejects keeps its place until the deploy has finished",
    async (method) => {
      const { hf, url, orders, effects } = await freshShop(kind)
      const define = (topic: typeof orders) =>
        method === 'consumer'
          ? topic.consumer('c', {
              placed: (tx) => record(tx, 'placed'),
              cancelled: (tx) => record(tx, 'cancelled'),
            })
          : topic.batchConsumer('c', async (tx, events) => {
              for (const { type } of events) await record(tx, type)
            })
      const old = openShop(url).hf
      const Small = v.object({ id: v.string(), n: v.pipe(v.number(), v.maxValue(1)) })
      const oldOrders = old.topic('orders', {
        events: { placed: Small, cancelled: Order },
        key: ({ id }) => id,
      })
      await orders.publish(hf, 'placed', { id: 'a', n: 2 })
      await orders.publish(hf, 'cancelled', { id: 'a', n: 1 })
      await orders.publish(hf, 'cancelled', { id: 'b', n: 1 })

      const oldWorker = old.worker([define(oldOrders as unknown as typeof orders)])
      await oldWorker.start()
      const isParked = async () =>
        (await runCommand(['messages', 'list', '--store', url])).out.includes('$.n')
      await until(async () => (await effects()).length > 1 || ((await effects()).length === 1 && isParked()))
      await oldWorker.stop()
      await hf.worker([define(orders)]).start()
      await until(async () => (await effects()).length > 1)
      expect((await effects()).slice(0, 2)).toEqual(['cancelled', 'placed'])
      await until(async () => (await effects()).length === 3)
    },
  )

  /** The handler fails for `n` below 10, until `fix` is called. */
  async function open(whileRetrying: 'block' | 'skip' = 'block') {
    const shop = await freshShop(kind)
    let isBroken = true
    const placed = (tx: OwnTransaction, { id, n }: { id: string; n: number }) =>
      isBroken && n < 10 ? Promise.reject(new Error('no')) : record(tx, `${id}${n}`)
    const options = { retry: { maxAttempts: 1 }, whileRetrying }
    const worker = shop.hf.worker([shop.orders.consumer('c', { placed }, options)])
    const admin = createAdmin(shop.hf)
    async function place(id: string, ...ns: number[]) {
      await shop.hf.transaction(async (tx) => {
        for (const n of ns) await shop.orders.publish(tx, 'placed', { id, n })
      })
      await worker.drain()
    }
    const fix = () => {
      isBroken = false
    }
    const dead = async () => (await admin.deadLetters())?.items ?? []
    return { ...shop, admin, worker, place, fix, dead }
  }

  it('a retry leaves out the dead letters that newer events have overtaken, until the risk is accepted', async () => {
    const { url, admin, worker, place, fix, effects } = await open()
    await place('a', 1, 10)
    await place('b', 1)
    await place('b', 10) // after a restart
    await place('c', 1)
    fix()
    expect(await admin.plan(RETRY_ALL, ANN)).toMatchObject({
      count: { value: 1 },
      refused: { count: 2, sample: [{ isRisk: true }, { isRisk: true }] },
    })
    for (const command of [['dead-letters', 'retry'], ['retry']])
      expect(await runCommand([...command, '--all', '--store', url])).toMatchObject({
        code: 1,
        out: expect.stringContaining('--accept-risk'),
      })
    await worker.drain()
    expect(await effects()).toEqual(['a10', 'b10', 'c1'])

    const accepted = await runCommand([
      'dead-letters',
      'retry',
      '--key',
      'a',
      '--accept-risk',
      '--store',
      url,
    ])
    expect(accepted.code).toBe(0)
    await worker.drain()
    expect((await effects()).slice(3)).toEqual(['a1'])
  })

  it('a requested retry never runs after an event that has arrived in the meantime', async () => {
    const { admin, place, fix, effects } = await open()
    await place('a', 1)
    fix()
    await admin.run(RETRY_ALL, ANN)
    await place('a', 10)
    expect((await effects()).at(-1)).toBe('a10')
  })

  it('dead letters of one transaction are retried in order, even if an earlier retry has failed', async () => {
    const { admin, worker, place, fix, effects, dead } = await open()
    await place('a', 1, 2, 3)
    const [first] = (await dead()).map(({ id }) => id).sort()
    await admin.run({ action: 'dead-letters.retry', filter: { ids: [first as string] } }, ANN)
    await worker.drain()
    fix()
    await admin.run(RETRY_ALL, ANN)
    await worker.drain()
    expect(await effects()).toEqual(['a1', 'a2', 'a3'])
  })

  it('the retry of a dead letter overtakes an earlier one of the same transaction', async () => {
    const { admin, worker, place, fix, effects, dead } = await open()
    await place('a', 1, 2)
    fix()
    const ids = (await dead()).map(({ id }) => id).sort()
    await admin.run({ action: 'dead-letters.retry', filter: { ids: ids.slice(1) } }, ANN)
    await worker.drain()
    expect((await admin.run(RETRY_ALL, ANN)).ids).toEqual([])
    expect(await effects()).toEqual(['a2'])
  })

  it('an event without a handler overtakes nothing', async () => {
    const { hf, orders, admin, worker, place, fix, effects } = await open()
    await place('a', 1)
    await orders.publish(hf, 'cancelled', { id: 'a', n: 10 })
    await worker.drain()
    fix()
    await admin.run(RETRY_ALL, ANN)
    await worker.drain()
    expect(await effects()).toEqual(['a1'])
  })

  it('a consumer that needs no order gets all its dead letters again', async () => {
    const { admin, worker, place, fix, effects } = await open('skip')
    await place('a', 1, 10)
    fix()
    await admin.run(RETRY_ALL, ANN)
    await worker.drain()
    expect(await effects()).toEqual(['a10', 'a1'])
  })
})
