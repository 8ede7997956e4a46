/** After its first drain, a worker starts a consumer, the relay or the runner only when that has work. */

import { defineSagaReplies, HoldfastError, replyToSaga, sagaHandler } from 'holdfast'
import { createAdmin } from 'holdfast/admin'
import { describe, expect, it } from 'vitest'
import { z } from 'zod'
import { freshHoldfast } from '#support/fresh-holdfast'
import { storeKinds } from '#support/stores'
import { until } from '#support/wait'

const ORDERS = { events: { paid: z.string() }, key: (id: string) => id }

describe.each(storeKinds)('a later drain on %s', (kind) => {
  it('starts only the parts that have work', async () => {
    await using fresh = await freshHoldfast(kind)
    const { hf } = fresh
    const orders = hf.topic('orders', ORDERS)
    const refunds = hf.topic('refunds', ORDERS)
    const mail = hf.job('mail', () => {})
    const worker = hf.worker([
      mail,
      orders.consumer('a', { paid() {} }),
      refunds.consumer('b', { paid() {} }),
    ])
    async function partsOfDrain(): Promise<string[]> {
      expect(await worker.drain()).toBe(true)
      return Object.keys(worker.health().parts).sort()
    }
    await worker.drain()
    expect(await partsOfDrain()).toEqual(['worker'])
    await mail.start(hf, undefined)
    expect(await partsOfDrain()).toEqual(['work', 'worker'])
    await orders.publish(hf, 'paid', 'soup')
    expect(await partsOfDrain()).toEqual(['consumer:orders/a', 'relay', 'worker'])
  })

  it('handles an event for which a running job waits', async () => {
    await using fresh = await freshHoldfast(kind)
    const { hf } = fresh
    const orders = hf.topic('orders', ORDERS)
    const handled: string[] = []
    const order = hf.job('order', async () => {
      await orders.publish(hf, 'paid', 'soup', { id: 'soup' })
      await until(() => handled.length > 0)
    })
    const worker = hf.worker([order, orders.consumer('kitchen', { paid: (_, id) => handled.push(id) })])
    await worker.drain()
    const handle = await order.start(hf, undefined)
    expect(await worker.drain()).toBe(true)
    expect([await handle.state(), handled]).toEqual(['completed', ['soup']])
  })

  it('runs a job that a handler starts', async () => {
    await using fresh = await freshHoldfast(kind)
    const { hf } = fresh
    const orders = hf.topic('orders', ORDERS)
    const sent: string[] = []
    const mail = hf.job('mail', (id: string) => void sent.push(id))
    const worker = hf.worker([mail, orders.consumer('kitchen', { paid: (tx, id) => mail.start(tx, id) })])
    await worker.drain()
    await orders.publish(hf, 'paid', 'soup')
    expect([await worker.drain(), sent]).toEqual([true, ['soup']])
  })

  it('completes a command with its reply, a short sleep and a short retry', async () => {
    await using fresh = await freshHoldfast(kind)
    const { hf } = fresh
    const orders = hf.topic('orders', ORDERS)
    const replies = defineSagaReplies(hf, 'replies')
    let attempts = 0
    const dinner = hf.saga('dinner', async (s) => {
      await s.message('cook', orders, 'paid', 'soup', { reply: { on: replies } })
      await s.sleep('cool', 300)
      await s.step('serve', () => {
        if (++attempts === 1) throw new Error('spilled')
      })
    })
    const kitchen = orders.consumer('kitchen', {
      paid: sagaHandler(hf, (tx, _id, { replyTo }) => replyToSaga(hf, tx, replyTo)),
    })
    const worker = hf.worker([dinner, kitchen, replies])
    await worker.drain()
    const handle = await dinner.start(hf, undefined)
    expect([await worker.drain(), await handle.state(), attempts]).toEqual([true, 'completed', 2])
  })

  it('registers a new consumer with its `from`', async () => {
    await using fresh = await freshHoldfast(kind)
    const { hf } = fresh
    const orders = hf.topic('orders', ORDERS)
    const handled: string[] = []
    const consumer = (from: 'earliest' | 'latest') =>
      orders.consumer(from, { paid: (_, id) => handled.push(`${from} ${id}`) }, { from })
    await orders.publish(hf, 'paid', 'soup')
    await hf.worker([]).drain()
    const worker = hf.worker([consumer('earliest'), consumer('latest')])
    await worker.drain()
    await orders.publish(hf, 'paid', 'pie')
    await worker.drain()
    expect(handled.sort()).toEqual(['earliest pie', 'earliest soup', 'latest pie'])
  })

  it('rejects changed partitions, although no event is due', async () => {
    await using fresh = await freshHoldfast(kind)
    const { hf } = fresh
    const kitchen = hf.topic('orders', ORDERS).consumer('kitchen', { paid() {} })
    await hf.worker([kitchen]).drain()
    await expect(hf.worker([kitchen], { queue: { partitions: 4 } }).drain()).rejects.toMatchObject({
      code: 'CONFIG_INVALID',
    })
  })

  it("retries a dead letter at an operator's request", async () => {
    await using fresh = await freshHoldfast(kind)
    const { hf } = fresh
    const orders = hf.topic('orders', ORDERS)
    let attempts = 0
    const kitchen = orders.consumer('kitchen', {
      paid() {
        if (++attempts === 1) throw new HoldfastError('MESSAGE_INVALID', { reason: 'no such dish' })
      },
    })
    const worker = hf.worker([kitchen])
    const admin = createAdmin(hf)
    await orders.publish(hf, 'paid', 'soup')
    await worker.drain()
    await admin.run({ action: 'dead-letters.retry', filter: { all: true } }, { actor: 'ann' })
    expect([await worker.drain(), attempts, (await admin.deadLetters({}))?.items]).toEqual([true, 2, []])
  })

  it('keeps a dormant consumer from looking absent, even if other work is left', async () => {
    await using fresh = await freshHoldfast(kind)
    const { hf, query } = fresh
    const orders = hf.topic('orders', ORDERS)
    const ending = new AbortController()
    const endless = hf.job('endless', async () => {
      void worker.stop({ drainTimeoutMs: 0 }) // ends the drain with work left, as its timeout does
      await until(() => ending.signal.aborted)
    })
    const worker = hf.worker([endless, orders.consumer('kitchen', { paid() {} })])
    await worker.drain()
    const lease = `${kind === 'postgres' ? 'holdfast.' : ''}holdfast_lease`
    await query(`delete from ${lease} where scope = 'drained'`)
    await endless.start(hf, undefined)
    expect(await worker.drain().finally(() => ending.abort())).toBe(false)
    const drained = () =>
      query<{ name: string }>(`select name from ${lease} where scope = 'drained' order by name`)
    await expect
      .poll(async () => (await drained()).map(({ name }) => name.split('/')[0]))
      .toEqual(['inbox', 'outbox'])
  })
})
