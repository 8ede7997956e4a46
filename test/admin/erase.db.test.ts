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

  it('does not erase a dead letter, an unsent event or an unfinished saga, and lists them as skipped', async () => {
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
    const { skipped } = await createAdmin(hf).run({ action: 'data.erase', filter }, ANN)
    expect(skipped.map(({ id }) => id).sort()).toEqual([
      'message dead of orders',
      'message unsent of orders',
      'work open',
    ])
  })
})
