/** The main rules of erasing. erase.e2e.test.ts searches every table for traces. */
import { silentLog } from 'holdfast'
import { createAdmin } from 'holdfast/admin'
import * as v from 'valibot'
import { describe, expect, it, vi } from 'vitest'
import { freshHoldfast } from '#support/fresh-holdfast'
import { inThisRun, storeKinds } from '#support/stores'
import { internalsOf } from '../../src/api/internals.ts'
import { sql } from '../../src/store/sql/sql.ts'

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

  it("removes the hf.once results that were stored under the work's own key, but none that others share", async () => {
    await using db = await freshHoldfast(kind)
    await using other = await freshHoldfast(kind)
    const { hf } = db
    const keep = (idempotencyKey: string, text: string) => hf.once({ idempotencyKey }, () => text)
    const label = hf.job(
      'label',
      async (customer: string, { idempotencyKey }) => {
        await keep(idempotencyKey, `street of ${customer}`)
        await keep(`copy/${idempotencyKey}`, `town of ${customer}`)
        await other.hf.once({ scope: 'labels', idempotencyKey }, () => `country of ${customer}`)
        return keep('tariff', 'two euros')
      },
      { subject: String },
    )
    const order = hf.saga(
      'order',
      async (s, customer: string) => {
        await s.step('ship', ({ idempotencyKey }) => keep(idempotencyKey, `parcel of ${customer}`), {
          compensate: async ({ idempotencyKey }) =>
            void (await keep(idempotencyKey, `refund of ${customer}`)),
        })
        throw new Error('declined')
      },
      { subject: String },
    )
    const worker = hf.worker([label, order])
    async function run(customer: string) {
      const job = await label.start(hf, customer, { id: `label-${customer}` })
      await order.start(hf, customer)
      await worker.drain()
      return job.result()
    }
    async function storedIn({ hf }: typeof db) {
      const { store } = internalsOf('test', hf)
      const rows = await store.read(sql`select result from ${store.table('idempotency_record')}`)
      return rows.flatMap(({ result }) => String(result).match(/\w+ of (?:ada|bob)/) ?? []).sort()
    }
    await run('ada')
    await run('bob')

    await createAdmin(hf).run({ action: 'data.erase', filter: { subject: 'ada' } }, ANN)
    expect(await storedIn(db)).toEqual(['parcel of bob', 'refund of bob', 'street of bob', 'town of bob'])
    await createAdmin(other.hf).run({ action: 'data.erase', filter: { workId: 'label-ada' } }, ANN)
    expect(await storedIn(other)).toEqual(['country of bob'])
    expect(await run('cy')).toBe('two euros')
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
