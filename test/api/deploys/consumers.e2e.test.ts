import { describe, expect, it, vi } from 'vitest'
import { inThisRun, storeKinds } from '#support/stores'
import { until } from '#support/wait'
import { createAdmin } from '../../../src/api/entries/admin.ts'
import { advance } from '../../../src/api/entries/testing.ts'
import { databaseBroker, silentLog } from '../../../src/index.ts'
import { holdfast } from '../../cli/run.ts'
import { freshShop, Order, type openShop, record } from '../messages/shop.ts'

const by = { actor: 'ada' }
const remove = { action: 'consumers.remove', filter: { name: 'crm' }, acceptRisk: true } as const
const rename = (name: string, to: string) => ({ action: 'consumers.rename', filter: { name }, to }) as const

function setUp({ hf, orders, ...shop }: ReturnType<typeof openShop>) {
  const retry = { initialDelayMs: 86_400_000, maxDelayMs: 86_400_000 }
  const consumer = (name: string) =>
    orders.consumer(
      name,
      {
        placed: (tx, { id }) =>
          id === `fails in ${name}` ? Promise.reject(new Error('down')) : record(tx, id),
      },
      { retry },
    )
  return {
    ...shop,
    hf,
    consumer,
    admin: createAdmin(hf),
    drain: (name: string) => hf.worker([consumer(name)]).drain(),
    publish: (id: string) => hf.transaction((tx) => orders.publish(tx, 'placed', { id, n: 1 })),
  }
}

describe.each(inThisRun(storeKinds))('the life cycle of a consumer on %s', (kind) => {
  it("deletes a removed consumer's pending work, and repeats nothing if it is deployed again", async () => {
    const { hf, url, admin, drain, publish, effects } = setUp(await freshShop(kind))
    await publish('fails in crm')
    await publish('handled')
    await drain('crm')
    await publish('waiting')
    await hf.worker([]).drain()
    expect((await holdfast(['consumers', 'remove', 'crm', '--dry-run', '--store', url])).out).toContain(
      'deletes 2 waiting events',
    )
    expect((await admin.run(remove, by)).warnings?.join()).toContain('last consumer of "orders"')
    expect(await admin.overview()).toMatchObject({ warnings: [], parked: [], queueGroups: [] })
    expect(await admin.workers()).toEqual([])
    expect((await admin.audit())?.items).toMatchObject([{ action: remove.action, totals: { done: 1 } }])
    await publish('later')
    await drain('crm')
    expect(await effects()).toEqual(['handled', 'later'])
    await admin.run(remove, by)
    await advance(hf.worker([]), 86_400_000)
    expect((await admin.events({ key: 'later' }))?.items).toEqual([])
  })

  it('keeps the position and parked events of a renamed consumer, whether it runs under its old or its new name', async () => {
    const { url, admin, drain, publish, effects } = setUp(await freshShop(kind))
    await publish('a')
    await publish('fails in crm')
    await drain('crm')
    expect((await holdfast(['consumers', 'rename', 'crm', 'sales', '--store', url])).code).toBe(0)
    await admin.run(rename('sales', 'leads'), by)
    expect((await admin.run(remove, by)).skipped[0]?.reason).toContain('now named "leads"')
    await admin.run({ action: 'messages.retry', filter: { all: true } }, by)
    await drain('leads')
    await publish('b')
    await drain('crm')
    expect(await effects()).toEqual(['a', 'fails in crm', 'b'])
    expect(await admin.workers()).toMatchObject([{ name: 'leads', formerNames: ['crm', 'sales'] }])
  })

  it('lets another consumer reuse a former name only after that name is released', async () => {
    const warn = vi.fn()
    const { hf, url, admin, drain, consumer, publish, effects } = setUp(
      await freshShop(kind, { log: { ...silentLog, warn } }),
    )
    const release = async (name: string) =>
      (await holdfast(['consumers', 'release', name, '--store', url])).code
    const both = () => hf.worker([consumer('crm'), consumer('sales')])
    await drain('crm')
    await admin.run(rename('crm', 'sales'), by)
    await expect(both().start()).rejects.toThrow('former name of "sales"')
    expect([await release('crm'), await release('sales')]).toEqual([1, 1])
    await drain('sales')
    await drain('crm')
    expect(JSON.stringify(warn.mock.calls)).toContain('has a former name')
    await advance(hf.worker([]), 8 * 86_400_000)
    await expect(drain('crm')).rejects.toThrow('holdfast consumers rename sales crm')
    expect(await release('crm')).toBe(0)
    expect(await holdfast(['consumers', 'remove', 'crm', '--store', url])).toMatchObject({ code: 1 })
    await publish('a')
    await both().drain()
    expect(await effects()).toEqual(['a', 'a'])
    await admin.run({ ...remove, filter: { name: 'sales' } }, by)
    await both().drain()
    expect(await effects()).toEqual(['a', 'a'])
  })

  it('deletes an event after its own maxRetentionMs, even if an earlier event is kept longer', async () => {
    const { hf, admin, drain, publish, effects } = setUp(await freshShop(kind))
    await drain('crm')
    await publish('kept')
    for (const maxRetentionMs of [60_000, 86_400_000]) {
      const orders = hf.topic('orders', {
        events: { placed: Order },
        key: () => 'kept',
        retentionMs: 60_000,
        maxRetentionMs,
      })
      await hf.transaction((tx) => orders.publish(tx, 'placed', { id: `${maxRetentionMs}`, n: 1 }))
    }
    await advance(hf.worker([]), 120_000)
    expect((await admin.delivery()).queueGroups).toMatchObject([{ backlog: 2 }])
    await drain('crm')
    expect(await effects()).toEqual(['kept', '86400000'])
  })

  it("does not remove or rename a consumer that was started after the operator's preview", async () => {
    const { hf, admin, drain, consumer } = setUp(await freshShop(kind))
    await drain('crm')
    const plans = [await admin.plan(remove, by), await admin.plan(rename('crm', 'sales'), by)]
    await hf.worker([consumer('crm'), consumer('sales')]).start()
    for (const plan of plans)
      expect((await admin.act(plan, by)).totals).toMatchObject({ done: 0, skipped: 1 })
    expect((await admin.run(remove, by)).skipped[0]?.reason).toContain('still runs')
    expect((await admin.run(rename('crm', 'sales'), by)).skipped[0]?.reason).toContain('separate consumer')
  })
})

it('a renamed consumer keeps its consumer group in a shared queue, and removing the consumer deletes that group', async () => {
  const shared = setUp(await freshShop('sqlite'))
  const { hf, admin, consumer, publish, effects } = setUp(
    await freshShop('sqlite', { broker: () => databaseBroker(shared.hf) }),
  )
  for (const name of ['crm', 'sales']) {
    const worker = hf.worker([consumer(name)])
    await publish(name)
    await worker.start()
    await until(async () => (await effects()).includes(name))
    await worker.stop()
    await admin.run(rename('crm', 'sales'), by)
  }
  expect(await effects()).toEqual(['crm', 'sales'])
  await shared.admin.run({ ...remove, force: true }, by)
  expect((await shared.admin.delivery()).queueGroups).toEqual([])
})

it('consumer.handle still detects a duplicate after the consumer was renamed', async () => {
  const { admin, consumer, effects } = setUp(await freshShop('sqlite'))
  const event = { id: '1', value: '{"type":"placed","data":{"id":"a","n":1}}' }
  await consumer('crm').handle(event)
  await admin.run(rename('crm', 'sales'), by)
  await consumer('sales').handle(event)
  expect(await effects()).toEqual(['a'])
})
