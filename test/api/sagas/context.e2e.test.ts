import { AsyncLocalStorage } from 'node:async_hooks'
import { randomUUID } from 'node:crypto'
import { readFileSync } from 'node:fs'
import { sql } from 'drizzle-orm'
import { drizzle } from 'drizzle-orm/node-postgres'
import { describe, expect, it, onTestFinished } from 'vitest'
import { inThisRun, storeKinds } from '#support/stores'
import { until } from '#support/wait'
import { createAdmin } from '../../../src/api/entries/admin.ts'
import { defineLeader } from '../../../src/api/entries/lock.ts'
import { type ContextCarrier, sagaHandler, silentLog, type TxOf } from '../../../src/index.ts'
import { holdfast } from '../../../src/integrations/libraries/drizzle.ts'
import { freshShop, Order } from '../messages/shop.ts'

const tenant = new AsyncLocalStorage<string>()
const request = new AsyncLocalStorage<string>()
const context: ContextCarrier<string> = {
  capture: () => tenant.getStore(),
  restore: (name, run) => tenant.run(name, run),
}
const inRequest = <T>(name: string, run: () => T): T => tenant.run(name, () => request.run(name, run))
const current = () => `${tenant.getStore()}/${request.getStore()}`

describe.each(inThisRun(storeKinds))('the async context on %s', (kind) => {
  describe.each([
    ['without a carrier', undefined, () => 'undefined/undefined'],
    ['with a carrier', context, (name: string) => `${name}/undefined`],
  ] as const)('%s', (_, carrier, expected) => {
    it('does not come from the request that started the worker', async () => {
      const { hf, orders } = await freshShop(kind, { context: carrier })
      const seen = new Set<string>()
      const see = (what: string) => void seen.add(`${what} ${current()}`)
      const worker = hf.worker([
        orders.consumer('one', { placed: (_tx, { id }) => see(`one ${id}`) }),
        orders.batchConsumer('batch', (_tx, events) => events.map(({ key }) => see(`batch ${key[0]}`))),
        hf.cron('cron', '* * * * * *', () => see('cron')),
        defineLeader(hf, 'leader', async () => see('leader')),
      ])
      await hf.transaction(async (tx) => {
        for (const id of 'abab') await inRequest(id, () => orders.publish(tx, 'placed', { id, n: 1 }))
        await orders.publish(tx, 'placed', { id: 'c', n: 1 })
      })
      await inRequest('first', () => worker.start())
      await until(() => seen.size >= 8)
      const none = 'undefined/undefined'
      const handled = ['one', 'batch'].flatMap((how) => [
        `${how} a ${expected('a')}`,
        `${how} b ${expected('b')}`,
        `${how} c ${none}`,
      ])
      expect(seen).toEqual(new Set([...handled, `cron ${none}`, `leader ${none}`]))
    })

    it("is the same in a saga's code, steps, compensations, children and message handlers, whether or not the worker had a free slot", async () => {
      const { hf, orders } = await freshShop(kind, { context: carrier })
      const seen = new Set<string>()
      const see = (name: string, where: string) => void seen.add(`${name} ${where} ${current()}`)
      const child = hf.saga('child', async (_s, name: string) => see(name, 'child'))
      const parent = hf.saga('parent', async (s, name: string) => {
        see(name, 'code')
        await s.step('step', () => see(name, 'step'), { compensate: () => see(name, 'compensation') })
        await s.transaction('tx', () => see(name, 'transaction'))
        await s.message('tell', orders, 'placed', { id: name, n: 1 })
        await s.child('child', child, name)
        throw new Error('no')
      })
      const told = orders.consumer('told', { placed: (_tx, { id }) => see(id, 'handler') })
      const worker = hf.worker([parent, child, told], { concurrency: 2, parkDelayMs: 0 })
      await worker.start()
      const names = [...'abcdef']
      const start = (name: string, i: number) =>
        i % 2 ? parent.start(hf, name) : hf.transaction((tx) => parent.start(tx, name))
      await Promise.all(names.map((name, i) => inRequest(name, () => start(name, i))))
      await worker.drain()
      const places = ['code', 'step', 'compensation', 'transaction', 'handler', 'child']
      expect(seen).toEqual(
        new Set(names.flatMap((name) => places.map((at) => `${name} ${at} ${expected(name)}`))),
      )
    })
  })
})

it('is empty even if Holdfast is first loaded during a request, or a callback enters a context', async () => {
  // The query makes Vitest evaluate the module again.
  const path = '../../../src/core/diagnostics/async-context.ts?again'
  const load = () =>
    import(path).then(
      (module: typeof import('../../../src/core/diagnostics/async-context.ts')) => module.inEmptyContext,
    )
  const inEmptyContext = await inRequest('first', load)
  inEmptyContext(() => tenant.enterWith('entered'))
  expect(await inRequest('second', () => inEmptyContext(() => Promise.resolve().then(current)))).toBe(
    'undefined/undefined',
  )
})

it('rejects a context that is not JSON, and keeps a saga whose context cannot be restored', async () => {
  let captured: unknown = 1n
  let restore: ContextCarrier['restore'] = () => {}
  const { hf, orders } = await freshShop('sqlite', {
    context: { capture: () => captured, restore: (value, run) => restore(value, run) },
  })
  const job = hf.saga('job', async () => 'done')
  await expect(job.start(hf, undefined)).rejects.toThrow('captured context')
  await expect(hf.transaction((tx) => orders.publish(tx, 'placed', { id: 'a', n: 1 }))).rejects.toThrow(
    'captured context',
  )
  captured = 'a'
  await hf.worker([job]).start()
  await expect(job.run(undefined, { id: 'j' })).rejects.toMatchObject({
    code: 'WORK_STUCK',
    message: expect.stringContaining('without calling run'),
  })
  restore = (_value, run) => run()
  await createAdmin(hf).run({ action: 'work.retry', filter: { ids: ['j'] } }, { actor: 'test' })
  expect(await job.get('j').result()).toBe('done')
})

it('applies row-level security under a role that has only the grants from the tenants guide', async () => {
  const { url, hf: owner, effects } = await freshShop('postgres')
  const role = `tenant_${randomUUID().slice(0, 8)}`
  const page = readFileSync(new URL('../../../docs/your-stack/tenants.md', import.meta.url), 'utf8')
  const grants = (page.match(/^grant .*;$/gm) ?? []).map((grant) => grant.replace('app_tenant', role))
  const run = (statements: string[]) =>
    owner.transaction(async (tx) => {
      for (const statement of statements) await tx.execute(statement)
    })
  await run([
    `create role ${role}`,
    `grant all on effect, effect_at_seq to ${role}`,
    'alter table effect enable row level security',
    "create policy own on effect using (what like current_setting('app.tenant') || ' %')",
    ...grants,
  ])
  onTestFinished(() => run([`drop owned by ${role}`, `drop role ${role}`]))
  const db = drizzle(url)
  onTestFinished(() => db.$client.end())
  const hf = holdfast(db, {
    context,
    log: silentLog,
    transaction: (work) =>
      db.transaction(async (tx) => {
        await tx.execute(
          sql`select set_config('role', ${role}, true), set_config('app.tenant', ${tenant.getStore() ?? ''}, true)`,
        )
        return work(tx)
      }),
  })
  onTestFinished(() => hf.close())
  const note = (tx: TxOf<typeof hf>, what: string) =>
    tx.execute(
      sql`insert into effect (what) select concat_ws(' ', current_setting('app.tenant'), ${what}::text, 'sees', count(*)) from effect`,
    )
  const orders = hf.topic('orders', { events: { placed: Order, cancelled: Order }, key: (order) => order.id })
  const job = hf.saga('job', async (s) => {
    await s.receive('go')
    await s.transaction('step', (tx) => note(tx, 'step'))
    await s.message('tell', orders, 'placed', { id: s.sagaId, n: 1 })
  })
  let isBroken = true
  const placed = sagaHandler(hf, (tx, _order: unknown, { attempt }) => {
    if (isBroken && (attempt === 1 || tenant.getStore() === 'b')) throw new Error('no')
    return note(tx, 'handler')
  })
  const worker = hf.worker([
    job,
    orders.consumer('c', { placed }, { retry: { maxAttempts: 3, initialDelayMs: 1 } }),
  ])
  for (const name of 'ab') {
    const place = async (tx: TxOf<typeof hf>) => {
      await note(tx, 'request')
      await orders.publish(tx, 'cancelled', { id: name, n: 1 })
      await orders.publish(tx, 'cancelled', { id: name, n: 1 }, { delayMs: 60_000 })
      await (await job.start(tx, undefined)).signal(tx, 'go', 1)
    }
    await inRequest(name, () => hf.once({ scope: name, idempotencyKey: 'k', input: 1 }, place))
    await worker.drain()
  }
  isBroken = false
  await createAdmin(hf).run({ action: 'dead-letters.retry', filter: { topic: 'orders' } }, { actor: 'test' })
  await worker.drain()
  expect(await effects()).toEqual(
    [...'ab'].flatMap((name) => ['request', 'step', 'handler'].map((at, n) => `${name} ${at} sees ${n}`)),
  )
})
