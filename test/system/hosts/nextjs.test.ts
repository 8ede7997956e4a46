/** Builds the example for production, with its type check, and runs it. */
import { once } from 'node:events'
import { readFileSync, writeFileSync } from 'node:fs'
import { createServer, request } from 'node:http'
import type { AddressInfo } from 'node:net'
import { join } from 'node:path'
import { beforeAll, expect, it, onTestFinished } from 'vitest'
import { root } from '#support/checkout'
import { tempFolder } from '#support/files'
import { isListening } from '#support/ports'
import { until } from '#support/wait'
import { folderOf, install, pack } from '../../../scripts/apps/install.ts'
import { deferred } from '../../../src/core/time/deferred.ts'
import { readBlocks } from '../docs/blocks.ts'
import { DISHES, openHost } from './host.ts'

const folder = folderOf('nextjs')
const SERVER = ['.next/standalone/server.js']

beforeAll(async () => {
  process.env.NEXT_TELEMETRY_DISABLED = '1'
  delete process.env.NODE_ENV // Next.js chooses it
  await install('nextjs', await pack(tempFolder('package').path))
})

const guide = readBlocks(readFileSync(join(root, 'docs/your-stack/nextjs.md'), 'utf8'))

it('has the files that the guide shows', () => {
  const blocks = guide.filter(({ info, file }) => info.startsWith('ts') && file !== 'lib/db.ts') // the example has no Prisma
  expect(blocks).toHaveLength(7)
  for (const { file = '', text } of blocks) expect(`${text}\n`).toBe(readFileSync(join(folder, file), 'utf8'))
})

it('repeats nothing in a deploy with the commands of the guide, while a step and a request are in flight', async () => {
  const charges: string[] = []
  const paid = deferred<void>()
  const payments = createServer(({ url }, response) => {
    charges.push(String(url))
    void paid.promise.then(() => response.end())
  }).listen(0, '127.0.0.1')
  onTestFinished(() => void payments.close().closeAllConnections())
  await once(payments, 'listening')
  const env = {
    NODE_OPTIONS: `--import ${new URL('slow-charge.mjs', import.meta.url)}`,
    PAYMENTS_URL: `http://127.0.0.1:${(payments.address() as AddressInfo).port}`,
    CRON_SECRET: 'for another route',
  }
  const host = await openHost(folder)
  const lines = guide.find(({ text }) => text.includes('next start'))?.text.split('\n') ?? []
  const [server = [], worker = []] = lines.map((line) => line.split(' '))
  const deploy = async () => [
    await host.start(`${server[0]}`, [...server.slice(1), '--hostname', '127.0.0.1'], env),
    host.spawn(`${worker[0]}`, worker.slice(1), env),
  ]

  const old = await deploy()
  await host.order('soup')
  await until(() => charges.length > 0)
  // The server has the headers of this request, and gets its body only after the signal.
  const headers = { 'idempotency-key': 'curry', expect: '100-continue' }
  const ordering = request(`${host.origin}/orders`, { method: 'POST', headers, agent: false })
  const answered = once(ordering, 'response')
  await once(ordering, 'continue')

  const exits = old.map((one) => one.kill('SIGTERM'))
  await until(async () => !(await isListening(host.port)))
  const runners = "select 1 from holdfast.holdfast_work_runner where owner <> ''"
  await until(async () => (await host.column(runners)).length === 0, { what: 'the worker to begin its stop' })
  ordering.end('curry')
  paid.resolve()
  const [response] = await answered
  expect(response.resume().statusCode).toBe(201)
  expect((await Promise.all(exits))[1]).toEqual({ code: 0, signal: null })

  await deploy()
  await host.expectTickets(['soup', 'curry'])
  expect([charges.length, new Set(charges).size]).toEqual([2, 2])
})

it('survives a crash of the standalone server and its worker, and serves the action and the studio', async () => {
  const host = await openHost(folder)
  const start = () => {
    host.spawn('node_modules/.bin/holdfast', ['worker'])
    return host.start(process.execPath, SERVER, { OPERATOR_TOKEN: 'secret' })
  }
  await start()
  await host.orderThroughCrash(DISHES, start)

  const body = new FormData()
  const page = await (await host.call('/')).text()
  for (const [, name = '', value = ''] of page.matchAll(/type="hidden" name="([^"]+)"(?: value="([^"]*)")?/g))
    body.set(name, value)
  body.set('dish', 'soup')
  const submit = async () =>
    (await host.call('/', { method: 'POST', body, headers: { origin: host.origin } })).status
  expect([await submit(), await submit()]).toEqual([200, 200])
  await host.expectTickets([...DISHES, 'soup'])

  expect((await host.call('/studio')).status).toBe(403)
  expect((await host.call('/studio', { headers: { cookie: 'operator=secret' } })).status).toBe(200)
})

it('drains from a scheduled route', async () => {
  const host = await openHost(folder)
  await host.start(process.execPath, SERVER, { CRON_SECRET: 'secret' })
  await host.order('soup')
  expect((await host.call('/drain')).status).toBe(401)
  expect(await host.tickets()).toEqual([])
  await host.call('/drain', { headers: { authorization: 'Bearer secret' } })
  expect(await host.tickets()).toEqual(['soup'])
})

it('runs the new code after an edit in next dev', async () => {
  const file = join(folder, 'lib/shop.ts')
  const code = readFileSync(file, 'utf8')
  onTestFinished(() => writeFileSync(file, code))
  const host = await openHost(folder)
  await host.start(process.execPath, ['node_modules/next/dist/bin/next', 'dev', '--hostname', '127.0.0.1'])
  await host.order('soup')
  await host.expectTickets(['soup'])

  writeFileSync(file, code.replace('[dish]', '[dish.toUpperCase()]'))
  let probes = 0
  const isEdited = async () => {
    await host.order(`probe-${probes++}`)
    return (await host.tickets()).some((dish) => dish.startsWith('PROBE'))
  }
  await until(isEdited, { intervalMs: 500, what: 'the new code' })
  for (const dish of DISHES) await host.order(dish)
  await expect.poll(host.tickets).toEqual(expect.arrayContaining(DISHES.map((dish) => dish.toUpperCase())))
})
