/** The main rules of erasing. erase.e2e.test.ts searches every table for traces. */
import { silentLog } from 'holdfast'
import { createAdmin } from 'holdfast/admin'
import * as v from 'valibot'
import { describe, expect, it, vi } from 'vitest'
import { freshHoldfast } from '#support/fresh-holdfast'
import { inThisRun, storeKinds } from '#support/stores'

const ANN = { actor: 'ann' }
const ORDERS = { events: { placed: v.string() }, key: String }

describe.each(inThisRun(storeKinds))('erasing on %s', (kind) => {
  it('removes the hf.once results of one scope, so that a repeated call throws instead of running again', async () => {
    await using db = await freshHoldfast(kind)
    const place = (scope: string, result: string) => db.hf.once({ scope, idempotencyKey: 'k' }, () => result)
    for (const scope of ['ada', 'bob']) await place(scope, 'first')
    await createAdmin(db.hf).run({ action: 'data.erase', filter: { onceScope: 'ada' } }, ANN)
    await expect(place('ada', 'second')).rejects.toMatchObject({ code: 'DATA_ERASED' })
    expect(await place('bob', 'second')).toBe('first')
  })

  it('does not cause a later duplicate of the erased message to be handled', async () => {
    await using db = await freshHoldfast(kind)
    const { hf } = db
    const orders = hf.topic('orders', ORDERS)
    const placed = vi.fn()
    const worker = hf.worker([orders.consumer('mail', { placed })])
    const deliver = () =>
      hf.transaction((tx) => orders.publish(tx, 'placed', 'ada', { id: 'same' })).then(() => worker.drain())
    await deliver()
    const { ids } = await createAdmin(hf).run({ action: 'data.erase', filter: { messageKey: 'ada' } }, ANN)
    expect(ids).toEqual(['1 message with the key ada'])
    await deliver()
    expect(placed).toHaveBeenCalledOnce()
  })

  it('does not erase a dead letter, an unsent event or an unfinished saga, and rejects with their list', async () => {
    await using db = await freshHoldfast(kind, { log: silentLog })
    const { hf } = db
    const orders = hf.topic('orders', ORDERS)
    const publish = (id: string) => hf.transaction((tx) => orders.publish(tx, 'placed', 'ada', { id }))
    const placed = () => Promise.reject(new Error('a bug'))
    await publish('dead')
    await hf.worker([orders.consumer('mail', { placed }, { retry: { maxAttempts: 1 } })]).drain()
    await publish('unsent')
    await hf.saga('checkout', async () => {}).start(hf, undefined, { id: 'open' })
    const filter = { messageKey: 'ada', workId: 'open' }
    const error = await createAdmin(hf)
      .run({ action: 'data.erase', filter }, ANN)
      .catch((error) => error)
    expect(error.code).toBe('ERASURE_INCOMPLETE')
    expect(error.details.kept.map(({ id }: { id: string }) => id).sort()).toEqual([
      'message dead of orders',
      'message unsent of orders',
      'work open',
    ])
  })

  it("erases the rest before it rejects, and keeps a seller's schedule that has the customer's number as its id", async () => {
    await using db = await freshHoldfast(kind)
    const { hf } = db
    const admin = createAdmin(hf)
    const erase = () => admin.run({ action: 'data.erase', filter: { workKey: '42' } }, ANN)
    const names = async () => (await admin.schedules())?.map(({ name }) => name)
    const cron = '0 0 29 2 *'
    const digest = hf.job('digest', (customer: string) => `for ${customer}`, { key: String })
    await hf.job('payout', (_: string) => {}).schedule(hf, '42', { id: '42', cron })
    await digest.schedule(hf, '42', { id: 'weekly', cron })
    const sent = await digest.start(hf, '42')
    await hf.worker([digest]).drain()

    await expect(erase()).rejects.toMatchObject({ details: { kept: [{ id: 'schedule payout/42' }] } })
    await expect(sent.result()).rejects.toMatchObject({ code: 'DATA_ERASED' })
    expect(await names()).toEqual(['payout/42'])

    const keyed = hf.job('payout', (_: string) => {}, { key: (seller) => `seller/${seller}` })
    await keyed.schedule(hf, '42', { id: '42', cron })
    await erase()
    expect(await names()).toEqual(['payout/42'])
  })
})
