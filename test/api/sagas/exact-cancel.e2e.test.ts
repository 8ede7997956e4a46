/** A transaction acts on the result of `cancel(tx)` while the work races to its point of no return. */
import { setTimeout as sleep } from 'node:timers/promises'
import { type SagaContext, silentLog } from 'holdfast'
import { holdfast } from 'holdfast/pg'
import pg from 'pg'
import { describe, expect, it, onTestFinished } from 'vitest'
import { until } from '#support/wait'
import { deferred } from '../../../src/core/time/deferred.ts'
import { freshShop } from '../messages/shop.ts'

const POINTS: Record<string, (s: SagaContext, pass: () => Promise<void>) => Promise<unknown>> = {
  pivot: (s, pass) => s.pivot('ship', pass),
  confirmation: (s, pass) => s.tcc('card', { try() {}, confirm: pass, cancel() {} }),
  completion: async () => {},
}

async function openWeb(url: string) {
  const pool = new pg.Pool({ connectionString: url })
  const hf = holdfast(pool, { log: silentLog })
  onTestFinished(() => hf.close().then(() => pool.end()))
  async function ownTransaction(work: (tx: pg.PoolClient) => Promise<unknown>, begin = 'begin') {
    const client = await pool.connect()
    try {
      await client.query(begin)
      await work(client)
      await client.query('commit')
    } finally {
      client.release(true)
    }
  }
  return { hf, ownTransaction, order: hf.saga('checkout', async () => {}).get('order') }
}

describe.each(['Holdfast', 'the application'])('cancel in a transaction of %s', (opener) => {
  it.each([...Object.keys(POINTS), 'job'])(
    'commits a refund only if it has prevented the %s',
    async (point) => {
      const { hf, url, effects } = await freshShop('postgres')
      const [packing, packed] = [deferred<void>(), deferred<void>()]
      const pack = () => Promise.all([packing.resolve(), packed.promise]).then(() => {})
      const checkout =
        point === 'job'
          ? hf.job('checkout', pack)
          : hf.saga('checkout', (s) => s.step('pack', pack).then(() => POINTS[point]?.(s, async () => {})))
      await hf.worker([checkout]).start()
      const order = await checkout.start(hf, undefined, { id: 'order' })
      await packing.promise

      const web = await openWeb(url)
      async function refund(tx: pg.PoolClient) {
        if (!(await web.order.cancel(tx))) return
        packed.resolve()
        // Gives the work time to pass its point of no return. It may have to wait for this transaction instead.
        await Promise.race([order.result().catch(() => {}), sleep(700)])
        await tx.query("insert into effect (what) values ('refund')")
      }
      await (opener === 'Holdfast' ? web.hf.transaction(refund as never) : web.ownTransaction(refund))
      await order.result().catch(() => {})
      expect([
        ['completed', []],
        ['cancelled', ['refund']],
      ]).toContainEqual([await order.state(), await effects()])
    },
  )
})

it.each(['Holdfast', 'the application'])(
  'refunds once if two transactions of %s cancel the same saga',
  async (opener) => {
    const { hf, url, effects } = await freshShop('postgres')
    const checkout = hf.saga('checkout', (s) => s.receive('paid'))
    await checkout.start(hf, undefined, { id: 'order' })
    await hf.worker([checkout]).drain()
    const web = await openWeb(url)
    async function refund(tx: pg.PoolClient) {
      if (await web.order.cancel(tx)) await tx.query("insert into effect (what) values ('refund')")
    }
    const click = () =>
      opener === 'Holdfast' ? web.hf.transaction(refund as never) : web.ownTransaction(refund)
    await Promise.all([click(), click(), click()])
    await click()
    expect(await effects()).toEqual(['refund'])
  },
)

it('fails a transaction whose snapshot is older than the pivot, instead of returning true', async () => {
  const { hf, url } = await freshShop('postgres')
  const [packing, packed, shipped] = [deferred<void>(), deferred<void>(), deferred<void>()]
  let isShipping = false
  const checkout = hf.saga('checkout', async (s) => {
    await s.step('pack', () => Promise.all([packing.resolve(), packed.promise]).then(() => {}))
    await s.pivot('ship', () => {
      isShipping = true
      return shipped.promise
    })
  })
  await hf.worker([checkout]).start()
  await checkout.start(hf, undefined, { id: 'order' })
  await packing.promise
  const web = await openWeb(url)
  async function cancelLate(tx: pg.PoolClient) {
    await tx.query('select 1')
    packed.resolve()
    await until(() => isShipping)
    await web.order.cancel(tx)
  }
  const outcome = await web
    .ownTransaction(cancelLate, 'begin isolation level repeatable read')
    .catch((error) => error)
  shipped.resolve()
  expect(outcome).toMatchObject({ code: 'SERIALIZATION_FAILURE' })
})
