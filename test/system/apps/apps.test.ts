/**
 * Tests each example application from its first start to its shutdown. Its tests share state and run in
 * order.
 */

import { afterAll, afterEach, beforeAll, describe, expect, it } from 'vitest'
import { tempFolder } from '#support/files'
import { type FreshPool, freshPool } from '#support/postgres'
import { rabbitmqServer } from '#support/servers'
import { postgres } from '#support/store-engines'
import { until } from '#support/wait'
import { APPS, folderOf, install, npm, pack } from '../../../scripts/apps/install.ts'
import { listLeases } from '../../../src/primitives/lease/list.ts'
import { addTriggers, closeGate, REFUSED_SEATS, type Service, startService } from './driver.ts'

const tarball = await pack(tempFolder('package').path)

/** The applications run at the same time, but each one's tests build on each other. */
const IN_ORDER = { concurrent: false }

describe.concurrent.each(APPS)('%s', (app) => {
  let database: FreshPool
  let env: NodeJS.ProcessEnv
  let service: Service
  /** The orders whose checkout must fail. */
  const failing: string[] = []

  beforeAll(async () => {
    const [broker] = await Promise.all([
      app === 'nestjs-prisma' ? rabbitmqServer() : undefined,
      install(app, tarball),
    ])
    if (broker && 'missing' in broker) throw new Error(broker.missing)
    database = await freshPool()
    env = { DATABASE_URL: database.url, AMQP_URL: broker?.url }
    service = await startService(app, env)
  })
  afterEach(({ task }) => {
    if (task.result?.state === 'fail') console.error(service.output().slice(-4_000))
  })
  afterAll(async () => {
    await service?.kill('SIGKILL')
    await database?.drop()
  })

  const rows = async (text: string) => (await database.pool.query(text)).rows
  const started = () =>
    until(async () => (await service.status('/started')) === 200, { intervalMs: 100, what: 'the start' })

  async function restart(): Promise<void> {
    service = await startService(app, env)
    await started()
  }

  async function place(changes?: object): Promise<string> {
    const response = await service.order(changes)
    expect(response).toMatchObject({ status: 201 })
    return JSON.parse(response.text).id
  }

  /** Each order has its tickets once, and no seat has appeared or disappeared. */
  async function expectBalancedShop(): Promise<void> {
    const open = `select from orders where state = 'new' and id::text not in (select unnest($1::text[]))`
    await until(async () => (await database.pool.query(open, [failing])).rowCount === 0, {
      intervalMs: 100,
      what: 'all tickets',
    })
    expect(
      await rows('select order_id as id, count(*)::int as seats from tickets group by 1 order by 1'),
    ).toEqual(await rows("select id, seats from orders where state = 'issued' order by 1"))
    const unfinished = 'select from holdfast.holdfast_work where ended_at_ms is null'
    await until(async () => (await rows(unfinished)).length === 0, { intervalMs: 100, what: 'all sagas' })
    expect(await rows('select (seats + (select count(*) from tickets))::int as seats from shows')).toEqual([
      { seats: 10_000 },
    ])
  }

  it('waits for the migration, which is idempotent', IN_ORDER, async () => {
    expect([await service.status('/live'), await service.status('/started')]).toEqual([200, 503])
    await npm(folderOf(app), ['run', 'migrate'], env)
    await npm(folderOf(app), ['run', 'migrate'], env)
    await addTriggers(database.pool)
    await started()
  })

  it(
    'issues 10 tickets for 10 orders, although handlers fail and requests are repeated',
    IN_ORDER,
    async () => {
      expect(await service.order({ seats: 'many' })).toMatchObject({ status: 400 })
      expect(await service.order({ seats: REFUSED_SEATS })).toMatchObject({ status: 500 })
      for (let n = 0; n < 10; n++) {
        const first = await service.order({}, `key ${n}`)
        expect([first.status, await service.order({}, `key ${n}`)]).toEqual([201, first])
      }
      expect(await service.order({ seats: 2 }, 'key 0')).toMatchObject({ status: 422 })
      await expectBalancedShop()
      expect(JSON.parse((await service.request('/tickets')).text)).toHaveLength(10)
      expect((await service.request('/metrics')).text).toContain('holdfast_store_up 1')
    },
  )

  it(
    'releases the seats of a declined card, but not those of a reservation that rolled back',
    IN_ORDER,
    async () => {
      await rows('alter table shows add constraint nine check (seats <> 9981)')
      failing.push(await place({ card: 'declined', seats: 2 }))
      await expectBalancedShop()
      failing.push(await place({ seats: 9 }), await place({ show: 'sold out' }))
      await expectBalancedShop()
      await rows('alter table shows drop constraint nine')
      expect(await rows('select seats from shows')).toEqual([{ seats: 9_990 }])
    },
  )

  it(
    'finishes a handler and a request in flight after SIGTERM, and releases its leases',
    IN_ORDER,
    async () => {
      using handler = await closeGate(database.pool, 'handler')
      const id = await place()
      await handler.reached()
      using request = await closeGate(database.pool, 'request')
      const placed = place()
      await request.reached()

      const exited = service.kill('SIGTERM')
      await until(() => service.output().includes('stopping after SIGTERM'))
      handler.open()
      await until(async () => !(await service.isListening()))
      request.open()
      await placed
      expect(await exited).toBe(0)
      expect(await rows('select order_id as id from tickets')).toContainEqual({ id })
      expect(
        (await listLeases(postgres(database.pool, { schema: 'holdfast' }))).filter(({ running }) => running),
      ).toEqual([])
      await restart()
      await expectBalancedShop()
    },
  )

  it.each(['handler', 'step'] as const)(
    'applies each order once after kill -9 inside a %s, in a burst',
    IN_ORDER,
    async (gate) => {
      const before = (await rows('select from orders')).length
      const keys: string[] = []
      const customers = Array.from({ length: 4 }, async () => {
        for (;;) {
          const key = `${gate} ${keys.length}`
          keys.push(key)
          if ((await service.order({}, key).catch(() => undefined)) === undefined) return
        }
      })
      await until(() => keys.length >= 30)
      using closed = await closeGate(database.pool, gate)
      await closed.reached()
      expect(await service.kill('SIGKILL')).toBe('SIGKILL')
      closed.open()
      await Promise.all(customers)

      await restart()
      // The customers repeat all requests, because they do not know which have committed.
      for (const key of keys) expect(await service.order({}, key)).toMatchObject({ status: 201 })
      await expectBalancedShop()
      expect(await rows('select from orders')).toHaveLength(before + keys.length)
    },
  )
})
