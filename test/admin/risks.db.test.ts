/** An action that can do harm beyond its purpose changes nothing until the operator has accepted that. */
import { describe, expect, it } from 'vitest'
import { inThisRun, storeKinds } from '#support/stores'
import { createAdmin } from '../../src/api/entries/admin.ts'
import { freshShop, record } from '../api/messages/shop.ts'
import { holdfast as runCommand } from '../cli/run.ts'

const ANN = { actor: 'ann' }
const REFUSED = {
  ids: [],
  skipped: [{ isRisk: true, risks: expect.any(Array), reason: expect.not.stringContaining('--') }],
}
const final = () => Object.assign(new Error('no'), { final: true, outcome: 'not-applied' })

describe.each(inThisRun(storeKinds))('on %s', (kind) => {
  it.each([
    ['a debounce key', { debounce: { periodMs: 1 } }, true],
    ['a unique key', { uniqueKey: () => 'ada' }, true],
    ['a key that runs one job at a time', { key: () => 'ada', concurrencyPerKey: 1 }, true],
    ['a key that promises no order', { key: () => 'ada', concurrencyPerKey: 5 }, false],
  ])('the retry of a job with %s cannot overwrite a newer job by accident', async (_, options, isOrdered) => {
    const { hf, url } = await freshShop(kind)
    const admin = createAdmin(hf)
    const cities: string[] = []
    let isFixed = false
    function label(city: string): void {
      if (city === 'Oslo' && !isFixed) throw final()
      cities.push(city)
    }
    const job = hf.job('label', label, options)
    await hf.worker([job]).start()
    const old = await job.start(hf, 'Oslo')
    await old.result().catch(() => {})
    const retry = { action: 'work.retry', filter: { ids: [old.id] } } as const
    expect((await admin.run(retry, { ...ANN, dryRun: true })).ids).toEqual([old.id])

    await job.run('Rome')
    isFixed = true
    expect(await admin.run(retry, ANN)).toMatchObject(isOrdered ? REFUSED : { ids: [old.id] })
    if (isOrdered) {
      expect(await old.state()).toBe('failed')
      expect((await runCommand(['jobs', 'retry', old.id, '--accept-risk', '--store', url])).code).toBe(0)
    }
    await old.result()
    expect(cities).toEqual(['Rome', 'Oslo'])
  })

  it('a retry does not charge again under an id that was refunded', async () => {
    const { hf } = await freshShop(kind)
    const checkout = hf.saga('checkout', async (s) => {
      const orderId = s.id()
      await s.transaction('save', (tx) => record(tx, orderId))
      await s.step('charge', () => {}, { compensate: () => {} })
      await s.step('ship', () => Promise.reject(final()))
    })
    const { id } = await checkout.start(hf)
    await hf.worker([checkout]).drain()
    const admin = createAdmin(hf)
    const retry = { action: 'work.retry', filter: { ids: [id] } } as const
    expect(await admin.run(retry, ANN)).toMatchObject({ ids: [], skipped: [{ repeats: ['charge'] }] })
    expect((await admin.run({ ...retry, acceptRepeats: ['charge'] }, ANN)).ids).toEqual([id])
  })

  it.each(['compensate', 'abandon'] as const)('%s names the effects that would stay', async (verb) => {
    const { hf, url } = await freshShop(kind)
    const checkout = hf.saga('checkout', async (s) => {
      await s.pivot('ship', () => {})
      await s.step('mail', () => Promise.reject(final()))
    })
    const order = await checkout.start(hf)
    await hf.worker([checkout]).drain()
    expect(
      await createAdmin(hf).run({ action: `work.${verb}`, filter: { ids: [order.id] } }, ANN),
    ).toMatchObject(REFUSED)
    const command = ['sagas', verb, order.id, '--store', url]
    expect(await runCommand(command)).toMatchObject({ code: 1, err: expect.stringContaining('"ship"') })
    expect(await order.state()).toBe('stuck')
    expect((await runCommand([...command, '--accept-risk'])).code).toBe(0)
    expect(await order.state()).not.toBe('stuck')
  })

  it('the removal of a consumer keeps its waiting events, also those that arrive after the preview', async () => {
    const { hf, url, orders, effects } = await freshShop(kind)
    const admin = createAdmin(hf)
    const billing = hf.worker([orders.consumer('billing', { placed: (tx, { id }) => record(tx, id) })])
    async function place(id: string) {
      await orders.publish(hf, 'placed', { id, n: 1 })
      await hf.worker([]).drain()
    }
    await billing.drain()
    const remove = { action: 'consumers.remove', filter: { name: 'billing' } } as const
    const plan = await admin.plan(remove, ANN)
    expect(plan.count.value).toBe(1)
    await place('a')
    expect((await admin.act(plan, ANN)).totals.done).toBe(0)
    expect(await admin.run(remove, ANN)).toMatchObject(REFUSED)
    await billing.drain()

    await place('b')
    expect((await runCommand(['consumers', 'remove', 'billing', '--accept-risk', '--store', url])).code).toBe(
      0,
    )
    await billing.drain()
    expect(await effects()).toEqual(['a'])
  })
})
