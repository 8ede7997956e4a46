/**
 * Two ThriftPy services, each with its own database and two processes behind a load balancer, go through a
 * deploy, a rollback and a second deploy. Replaced processes are killed. All options have their defaults.
 * @module-tag slow
 */
import { once } from 'node:events'
import { type AddressInfo, connect, createServer } from 'node:net'
import { pipeline } from 'node:stream'
import { expect, it, onTestFinished } from 'vitest'
import { freshHoldfast } from '#support/fresh-holdfast'
import { until } from '#support/wait'
import { holdfast as cli } from '../../cli/run.ts'
import { serve } from '../../cli/serving.ts'
import { startPython } from './python.ts'

interface Order {
  readonly id: string
  readonly version: number
  readonly is_refused: boolean
}

it('loses, doubles and strands nothing in a rolling deploy and a rollback', {
  timeout: 480_000,
}, async () => {
  const [stock, billing] = [await deployable('stock'), await deployable('billing')]
  const both = [stock, billing]
  const config = {
    store: stock.url,
    databases: [billing.url],
    services: { stock: stock.entry, billing: billing.entry },
  }
  await Promise.all([serve(config), serve(config)])
  const placed = async () =>
    (await Promise.all(both.map((one) => one.query<Order>('select * from placed')))).flat()
  const status = async (url: string) => (await cli(['status', '--store', url, '--json'])).json()
  /** Resolves while the new orders are in flight. A fixed rate would swamp a busy machine. */
  async function sendCustomers(): Promise<void> {
    for (const { query } of both) await query('update customers set waiting = 8')
    for (const { query } of both)
      await until(async () => (await query('select from customers where waiting = 0')).length, {
        intervalMs: 100,
      })
  }
  async function roll(service: typeof stock, version: number): Promise<void> {
    for (const index of [0, 1]) await service.replace(index, version, sendCustomers)
  }

  await roll(stock, 2)
  for (const waiting of [/steps? of [^:]* for a handler/, /events? of [^:]* for a handler/])
    await until(async () => waiting.test(JSON.stringify(await status(stock.url))), { intervalMs: 500 })
  await roll(billing, 2)
  for (const version of [1, 2]) for (const service of both) await roll(service, version)

  const orders = await placed()
  const expected = Object.fromEntries(orders.flatMap(effectsOf))
  for (const service of both) {
    await expect.poll(service.effects, { interval: 500, timeout: 180_000 }).toEqual(expected)
    expect(await status(service.url)).toMatchObject({ failures: [], work: { inFlight: 0, stuck: 0 } })
  }
  expect(new Set(orders.map(({ version, is_refused }) => `${version} ${is_refused}`)).size).toBe(4)
})

/** What each of the services must have done for an order, in this order. */
function effectsOf({ id, version, is_refused }: Order): [string, string][] {
  const steps = `hold:try insure:do ${is_refused ? 'insure:compensate hold:cancel' : 'close:do hold:confirm'}`
  const ofVersion = (text: string) => (version === 2 ? text : text.replaceAll(/insure\S+ /g, ''))
  return [
    [`${id} steps`, ofVersion(steps)],
    [`${id} orders`, ofVersion('placed insured noted')],
    [`${id} ends`, is_refused ? 'failed' : 'completed'],
  ]
}

async function deployable(name: string) {
  const db = await freshHoldfast('postgres')
  onTestFinished(async () => db[Symbol.asyncDispose]())
  await db.query('create table effect (id text, kind text, what text, n serial)')
  await db.query('create table placed (id text, version integer, is_refused boolean)')
  await db.query('create table customers as select 0 as waiting')
  const processes: { port: number; kill(): Promise<void> }[] = []
  async function replace(index: number, version: number, beforeKill?: () => Promise<void>): Promise<void> {
    const [old, next] = [processes[index], startPython('deployed_service.py', name, db.url, `${version}`)]
    processes[index] = { port: Number(await next.firstLine), kill: next.kill }
    await beforeKill?.()
    await old?.kill()
  }
  await Promise.all([replace(0, 1), replace(1, 1)])
  let connections = 0
  const balancer = createServer((socket) => {
    pipeline(socket, connect(processes[connections++ % 2]?.port as number, '127.0.0.1'), socket, () => {})
  }).listen(0, '127.0.0.1')
  await once(balancer, 'listening')
  onTestFinished(() => void balancer.close())
  async function effects(): Promise<Record<string, string>> {
    const rows = await db.query<{ subject: string; done: string }>(
      "select id || ' ' || kind as subject, string_agg(what, ' ' order by n) as done from effect group by 1",
    )
    return Object.fromEntries(rows.map(({ subject, done }) => [subject, done]))
  }
  const entry = {
    url: `thrift://127.0.0.1:${(balancer.address() as AddressInfo).port}`,
    topics: ['orders', 'ends'],
  }
  return { ...db, entry, replace, effects }
}
