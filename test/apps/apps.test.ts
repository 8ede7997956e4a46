/**
 * Tests each example application from its first start to its shutdown. Its tests share state and run in
 * order.
 */

import { afterAll, afterEach, beforeAll, describe, expect, it } from 'vitest'
import { listLeases } from '../../packages/holdfast/src/primitives/lease/index.ts'
import { postgres } from '../../packages/holdfast/src/store/postgres/index.ts'
import { APPS, folderOf, install, npm, pack } from '../../scripts/apps/install.ts'
import { tempFolder } from '../support/files.ts'
import { type FreshPool, freshPool } from '../support/postgres.ts'
import { rabbitmqServer } from '../support/servers.ts'
import { until } from '../support/wait.ts'
import { addTriggers, closeGate, REFUSED_CENTS, type Service, startService } from './driver.ts'

const tarball = await pack(tempFolder('package').path)

describe.concurrent.each(APPS)('%s', (app) => {
  let database: FreshPool
  let env: NodeJS.ProcessEnv
  let service: Service

  beforeAll(async () => {
    const [broker] = await Promise.all([
      app === 'nestjs-typeorm' ? rabbitmqServer() : undefined,
      install(app, tarball),
    ])
    if (broker && 'missing' in broker) throw new Error(broker.missing)
    database = await freshPool({ options: '-c search_path=public,holdfast' })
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

  async function place(): Promise<string> {
    const response = await service.order(1_200)
    expect(response).toMatchObject({ status: 201 })
    return JSON.parse(response.text).id
  }

  async function expectOneInvoicePerOrder(): Promise<void> {
    const open = 'select from orders where not invoiced union all select from holdfast_outbox'
    await until(async () => (await rows(open)).length === 0, { intervalMs: 100, what: 'all invoices' })
    expect(await rows('select order_id as id, amount_cents from invoices order by 1')).toEqual(
      await rows('select id, amount_cents from orders order by 1'),
    )
  }

  it.sequential('waits for the migration, which is idempotent', async () => {
    expect([await service.status('/live'), await service.status('/started')]).toEqual([200, 503])
    await npm(folderOf(app), ['run', 'migrate'], env)
    await npm(folderOf(app), ['run', 'migrate'], env)
    await addTriggers(database.pool)
    await started()
  })

  it.sequential('invoices an order only if it commits', async () => {
    expect(await service.order('much')).toMatchObject({ status: 400 })
    expect(await service.order(REFUSED_CENTS)).toMatchObject({ status: 500 })
    const orderId = await place()
    await expectOneInvoicePerOrder()
    expect(JSON.parse((await service.request('/invoices')).text)).toMatchObject([
      { orderId, amountCents: 1_200 },
    ])
    expect((await service.request('/metrics')).text).toContain('holdfast_store_up 1')
  })

  it.sequential('finishes a handler and a request in flight after SIGTERM, and releases its leases', async () => {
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
    expect(await rows('select order_id as id from invoices')).toContainEqual({ id })
    expect((await listLeases(postgres(database.pool))).filter(({ running }) => running)).toEqual([])
    await restart()
    await expectOneInvoicePerOrder()
  })

  it.sequential('invoices each order once after kill -9 in a burst, between two writes of a handler', async () => {
    const accepted: string[] = []
    const customers = Array.from({ length: 4 }, async () => {
      for (;;) {
        const response = await service.order(1_200).catch(() => undefined)
        if (response === undefined) return
        if (response.status === 201) accepted.push(JSON.parse(response.text).id)
      }
    })
    await until(() => accepted.length >= 50)
    using handler = await closeGate(database.pool, 'handler')
    await handler.reached()
    expect(await service.kill('SIGKILL')).toBe('SIGKILL')
    handler.open()
    await Promise.all(customers)

    await restart()
    await expectOneInvoicePerOrder()
    expect((await rows('select id from orders')).map(({ id }) => id)).toEqual(
      expect.arrayContaining(accepted),
    )
  })
})
