/** Tests that a list and an action agree on what a filter selects. */

import { createAdmin } from 'holdfast/admin'
import { createLocks } from 'holdfast/lock'
import { describe, expect, it } from 'vitest'
import { inThisRun, storeKinds } from '#support/stores'
import { freshShop } from '../api/messages/shop.ts'
import { ANN } from './scene.ts'

const AN_HOUR = { retry: { initialDelayMs: 3_600_000, maxDelayMs: 3_600_000 } }

describe.each(inThisRun(storeKinds))('the filters of operators on %s', (kind) => {
  it('select failing messages by their state and by a text, and the list shows the request', async () => {
    const { hf, orders } = await freshShop(kind)
    const admin = createAdmin(hf)
    await hf.transaction(async (tx) => {
      for (const id of ['ada', 'bob', 'eve']) await orders.publish(tx, 'placed', { id, n: 1 })
    })
    await hf.worker([orders.consumer('kitchen', { placed: () => JSON.parse('{') }, AN_HOUR)]).drain()
    const retry = async (filter: object) =>
      (await admin.run({ action: 'messages.retry', filter }, ANN)).ids.length
    expect(await retry({ state: 'blocked' })).toBe(0)
    expect(await retry({ state: 'parked', search: '"ADA"', match: 'partial' })).toBe(1)
    await admin.run({ action: 'messages.give-up', filter: { key: 'bob' } }, ANN)
    const { items = [] } = (await admin.messages({ filter: { state: 'parked' } })) ?? {}
    expect(Object.fromEntries(items.map(({ key, request }) => [key, request]))).toEqual({
      ada: 'retry',
      bob: 'give-up',
      eve: null,
    })
    expect(await retry({ ids: items.map(({ id }) => id), search: '"eve"', match: 'partial' })).toBe(1)
    expect(await retry({ key: 'bob' })).toBe(0)
  })

  it('ignore the case of letters beyond ASCII, and of the names of locks', async () => {
    const { hf } = await freshShop(kind)
    const admin = createAdmin(hf)
    const mail = hf.job('mail', (_subject: string) => {})
    for (const [id, subject] of Object.entries({ a: 'ÄRGER', b: 'ärger', c: 'ПРИВЕТ' }))
      await mail.start(hf, subject, { id })
    const found = async (search: string) =>
      (await admin.work({ filter: { search } }))?.items.map(({ id }) => id).sort()
    expect([await found('ärger'), await found('Ärger'), await found('привет')]).toEqual([
      ['a', 'b'],
      ['a', 'b'],
      ['c'],
    ])

    await using locks = createLocks(hf)
    await locks.acquire('menu-import')
    const release = { action: 'locks.release', filter: { search: 'MENU', match: 'partial' } } as const
    expect((await admin.run(release, { ...ANN, dryRun: true })).ids).toEqual(['menu-import'])
  })

  it('select all work that needs repair, and name the cause that a group shares', async () => {
    const { hf } = await freshShop(kind)
    const admin = createAdmin(hf)
    const fail = () => Promise.reject(Object.assign(new Error('the carrier is down'), { final: true }))
    const order = hf.saga('order', async (s, step: string) => {
      if (step === 'ship') await (await s.pivot('charge', () => {})).step(step, fail)
      else if (step === 'quote') await s.step(step, fail)
    })
    for (const step of ['ship', 'quote', 'none']) await order.start(hf, step, { id: step })
    await hf.worker([order]).drain()
    const page = await admin.work({ filter: { needsRepair: true } })
    expect(page?.items.map(({ state }) => state).sort()).toEqual(['failed', 'stuck'])
    const stuck = await admin.work({ filter: { needsRepair: true, state: 'stuck', name: 'order' } })
    expect(stuck?.items).toMatchObject([{ id: 'ship' }])
    expect((await admin.failures())?.groups).toMatchObject([
      { count: { value: 2 }, reason: 'the carrier is down' },
    ])
  })
})
