import { describe, expect, it } from 'vitest'
import { inThisRun, storeKinds } from '../../../../../test/support/stores.ts'
import { until } from '../../../../../test/support/wait.ts'
import { createAdmin } from '../../../src/api/entries/admin.ts'
import { advance } from '../../../src/api/entries/testing.ts'
import { databaseBroker } from '../../../src/index.ts'
import { holdfast } from '../../cli/run.ts'
import { freshShop, type openShop, record } from '../messages/shop.ts'

const by = { actor: 'ada' }
const remove = { action: 'consumers.remove', filter: { name: 'crm' } } as const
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
  it('removes all waiting work, and a consumer that returns repeats nothing', async () => {
    const { hf, url, admin, drain, publish, effects } = setUp(await freshShop(kind))
    await publish('fails in crm')
    await publish('handled')
    await drain('crm')
    await publish('waiting')
    await hf.worker([]).drain()
    expect((await holdfast(['consumers', 'remove', 'crm', '--dry-run', '--store', url])).out).toContain(
      'deletes 2 waiting events',
    )
    await admin.run(remove, by)
    expect(await admin.now()).toMatchObject({ warnings: [], parked: [], queueGroups: [] })
    expect(await admin.workers()).toEqual([])
    expect((await admin.audit())?.items).toMatchObject([{ action: remove.action, totals: { done: 1 } }])
    await publish('later')
    await drain('crm')
    expect(await effects()).toEqual(['handled', 'later'])
    await admin.run(remove, by)
    await advance(hf.worker([]), 86_400_000)
    expect((await admin.events({ key: 'later' }))?.items).toEqual([])
  })

  it('continues under each of its names, with its parked events', async () => {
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

  it('refuses both actions if a process has started since their preview', async () => {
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

it('keeps the group on a broker after a rename, and removes it from a shared queue', async () => {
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
  await shared.admin.run(remove, by)
  expect((await shared.admin.delivery()).queueGroups).toEqual([])
})

it('recognizes a duplicate that `handle` receives under the new name', async () => {
  const { admin, consumer, effects } = setUp(await freshShop('sqlite'))
  const event = { id: '1', value: '{"type":"placed","data":{"id":"a","n":1}}' }
  await consumer('crm').handle(event)
  await admin.run(rename('crm', 'sales'), by)
  await consumer('sales').handle(event)
  expect(await effects()).toEqual(['a'])
})
