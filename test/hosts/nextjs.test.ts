/** Builds the example for production, with its type check, and runs it. */
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { beforeAll, expect, it, onTestFinished } from 'vitest'
import { root } from '#support/checkout'
import { tempFolder } from '#support/files'
import { until } from '#support/wait'
import { folderOf, install, pack } from '../../scripts/apps/install.ts'
import { readBlocks } from '../docs/blocks.ts'
import { DISHES, openHost } from './host.ts'

const folder = folderOf('nextjs')
const SERVER = ['.next/standalone/server.js']

beforeAll(async () => {
  process.env.NEXT_TELEMETRY_DISABLED = '1'
  delete process.env.NODE_ENV // Next.js chooses it
  await install('nextjs', await pack(tempFolder('package').path))
})

it('has the files that the guide shows', () => {
  const blocks = readBlocks(readFileSync(join(root, 'docs/how-to/nextjs.md'), 'utf8')).filter(({ info }) =>
    info.startsWith('ts'),
  )
  expect(blocks).toHaveLength(7)
  for (const { file = '', text } of blocks) expect(`${text}\n`).toBe(readFileSync(join(folder, file), 'utf8'))
})

it('survives a crash of the standalone server, and serves the action, the health and the studio', async () => {
  const host = await openHost(folder)
  const start = () => host.start(process.execPath, SERVER, { OPERATOR_TOKEN: 'secret' })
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

  await expect.poll(async () => (await host.call('/health')).json()).toEqual({ state: 'working' })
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
