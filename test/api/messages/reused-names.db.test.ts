/** Neither an id that two types of events share nor a consumer's new name drops or doubles an event. */
import { describe, expect, it } from 'vitest'
import { inThisRun, storeKinds } from '#support/stores'
import { until } from '#support/wait'
import { createAdmin } from '../../../src/api/entries/admin.ts'
import { type OwnTransaction, sql } from '../../../src/index.ts'
import { freshShop, Order, openShop, record } from './shop.ts'

const ANN = { actor: 'ann' }
const ORDER = { id: 'a', n: 1 }
const TWICE = ['placed', 'placed', 'cancelled', 'cancelled'] as const

describe.each(inThisRun(storeKinds))('an id that two types share, on %s', (kind) => {
  const ownFormat = {
    encode: ({ type, data }: { type: string; data: unknown }) => ({ value: JSON.stringify([type, data]) }),
    decode(record: { json(): unknown }) {
      const [type, data] = record.json() as [string, unknown]
      return { type, data }
    },
  }

  it.each([
    ['the default format', {}],
    ['its own format', ownFormat],
  ])('gives a topic with %s two events, each with its own idempotency key', async (_, format) => {
    const { hf, effects } = await freshShop(kind)
    const orders = hf.topic('t', {
      events: { placed: Order, cancelled: Order },
      key: ({ id }) => id,
      ...format,
    })
    const keys = new Set<string>()
    const single = orders.consumer('single', {
      placed: (_tx, _order, { idempotencyKey }) => keys.add(idempotencyKey),
      cancelled: (_tx, _order, { idempotencyKey }) => keys.add(idempotencyKey),
    })
    const batch = orders.batchConsumer('batch', async (tx, events) => {
      for (const { type, id } of events) await record(tx, `${type} ${id}`)
    })
    for (const type of TWICE) await orders.publish(hf, type, ORDER, { id: 'o-1' })
    await hf.worker([single, batch]).drain()
    expect([await effects(), keys.size]).toEqual([['placed o-1', 'cancelled o-1'], 2])
  })

  it('loses neither event if both are parked', async () => {
    const { hf, orders, effects } = await freshShop(kind)
    let isDown = true
    const kitchen = orders.consumer('kitchen', {
      placed: (tx) => (isDown ? Promise.reject(new Error('down')) : record(tx, 'placed')),
      cancelled: (tx, _order, { id }) => record(tx, `cancelled ${id}`),
    })
    for (const type of TWICE) await orders.publish(hf, type, ORDER, { id: 'o-1' })
    await orders.publish(hf, 'cancelled', ORDER, { id: 'last' })
    await hf.worker([kitchen]).start()
    const parked = () => createAdmin(hf).messages({ filter: { state: 'parked' } })
    await until(async () => (await parked())?.items.length)
    isDown = false
    await until(async () => (await effects()).includes('cancelled last'))
    expect(await effects()).toEqual(['placed', 'cancelled o-1', 'cancelled last'])
  })

  it('keeps the second event as a dead letter, and its idempotency key for the retry', async () => {
    const { hf, orders } = await freshShop(kind)
    const keys: string[] = []
    const kitchen = orders.consumer('kitchen', {
      placed() {},
      cancelled(_tx, _order, { idempotencyKey }) {
        if (keys.push(idempotencyKey) === 1) throw Object.assign(new Error('no'), { final: true })
      },
    })
    for (const type of TWICE) await orders.publish(hf, type, ORDER, { id: 'o-1' })
    await hf.worker([kitchen]).drain()
    await createAdmin(hf).run({ action: 'dead-letters.retry', filter: { all: true } }, ANN)
    await hf.worker([kitchen]).drain()
    expect([keys.length, new Set(keys).size]).toEqual([2, 1])
  })

  it('still skips a duplicate of an event whose record has no type', async () => {
    const { hf, orders, effects } = await freshShop(kind)
    const worker = hf.worker([orders.consumer('kitchen', { placed: (tx) => record(tx, 'placed') })])
    const table = sql.raw(`${kind === 'postgres' ? 'holdfast.' : ''}holdfast_idempotency_record`)
    for (let round = 0; round < 2; round++) {
      await orders.publish(hf, 'placed', ORDER, { id: 'o-1' })
      await worker.drain()
      await hf.transaction((tx) => tx.execute(sql`update ${table} set result = null`))
    }
    expect(await effects()).toEqual(['placed'])
  })
})

describe.each(inThisRun(storeKinds))('a new name of a consumer, on %s', (kind) => {
  const bill = (tx: OwnTransaction) => record(tx, 'bill')

  /** `billing` has handled one order. `next` is another process. */
  async function open() {
    const shop = await freshShop(kind)
    await shop.orders.publish(shop.hf, 'placed', ORDER)
    await shop.hf.worker([shop.orders.consumer('billing', { placed: bill })]).drain()
    return { ...shop, admin: createAdmin(shop.hf), next: openShop(shop.url) }
  }

  it('does not start with the code of a consumer that has disappeared, until that is renamed', async () => {
    const { admin, next, effects } = await open()
    const drain = () => next.hf.worker([next.orders.consumer('invoicing', { placed: bill })]).drain()
    await expect(drain()).rejects.toMatchObject({
      code: 'CONFIG_INVALID',
      message: expect.stringContaining('holdfast consumers rename billing invoicing'),
    })
    await admin.run({ action: 'consumers.rename', filter: { name: 'billing' }, to: 'invoicing' }, ANN)
    await drain()
    expect(await effects()).toEqual(['bill'])
  })

  it('starts if it has other code, as a new consumer or another service has', async () => {
    const { next, effects } = await open()
    await next.hf.worker([next.orders.consumer('mail', { placed: (tx) => record(tx, 'mail') })]).drain()
    expect(await effects()).toEqual(['bill', 'mail'])
  })

  it.each(['defines the other one for another worker', 'says where to begin', 'replaces a removed one'])(
    'starts with the same code if it %s',
    async (reason) => {
      const { admin, next, effects } = await open()
      if (reason.startsWith('defines')) next.orders.consumer('billing', { placed: bill })
      if (reason.startsWith('replaces'))
        await admin.run({ action: 'consumers.remove', filter: { name: 'billing' } }, ANN)
      const options = reason.startsWith('says') ? ({ from: 'earliest' } as const) : {}
      await next.hf.worker([next.orders.consumer('archive', { placed: bill }, options)]).drain()
      expect(await effects()).toEqual(['bill', 'bill'])
    },
  )
})
