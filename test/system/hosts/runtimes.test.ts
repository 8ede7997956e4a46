/** Runs one shop on each runtime, with the built package. */
import { copyFileSync, writeFileSync } from 'node:fs'
import { createServer } from 'node:http'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { type BuildOptions, build } from 'esbuild'
import { beforeAll, expect, it } from 'vitest'
import { root } from '#support/checkout'
import { tempFolder } from '#support/files'
import { type TcpProxy, tcpProxy } from '#support/tcp-proxy'
import { until } from '#support/wait'
import { npm, pack } from '../../../scripts/apps/install.ts'
import { DISHES, openHost } from './host.ts'

const here = join(root, 'test/system/hosts')
const binary = (name: string) => join(here, 'runtimes/node_modules/.bin', name)
const ORDERS = ['declined-1', ...DISHES, 'declined-2']
const INSTALL = ['install', '--prefer-offline', '--no-audit', '--no-fund']
const app = tempFolder('hosts')

beforeAll(async () => {
  await npm(join(here, 'runtimes'), INSTALL)
  writeFileSync(app.file('package.json'), '{}')
  await npm(app.path, [...INSTALL, await pack(app.path), 'pg@8', 'valibot@1'])
  for (const name of ['shop', 'server', 'function', 'cloudflare', 'slow-database', 'http-step'])
    copyFileSync(join(here, `${name}.mjs`), app.file(`${name}.mjs`))
})

const bundle = (entry: string, outfile: string, options?: BuildOptions) =>
  build({ entryPoints: [app.file(entry)], outfile, bundle: true, platform: 'node', ...options })

type Host = Awaited<ReturnType<typeof openHost>>
const drain = async (host: Host) => (await (await host.call('/drain')).json()) === true

async function expectBalanced(host: Host): Promise<void> {
  await host.expectTickets(DISHES)
  expect(await host.column('select n from stock')).toEqual([100 - DISHES.length])
}

it.for([['bun'], ['deno', 'run', '--allow-net', '--allow-env', '--allow-read', '--allow-sys']])(
  'survives a crash on %s',
  async ([name, ...args]) => {
    const host = await openHost(app.path)
    const start = () => host.start(binary(name as string), [...args, 'server.mjs'])
    await start()
    await host.orderThroughCrash(ORDERS, start)
    await expectBalanced(host)
  },
)

it.for([['bun'], ['deno', 'run', '--allow-all']])(
  'waits for a participant that is down, and then for its late response, on %s',
  async ([name, ...args]) => {
    const host = await openHost(app.path)
    // Bun's `fetch` gives up after five minutes of silence. With this setting, it does so within 4 s.
    const saga = host.spawn(binary(name as string), [...args, 'http-step.mjs'], {
      BUN_CONFIG_HTTP_IDLE_TIMEOUT: '1',
    })
    const failures = 'select 1 from holdfast.holdfast_work_call where failure is not null'
    await until(async () => !saga.running || (await host.column(failures)).length > 0)
    const participant = createServer((_, response) =>
      sleep(9_000).then(() => response.end('{"result":"encoded"}')),
    )
    participant.listen(host.port, '127.0.0.1')
    await saga.exited
    participant.close().closeAllConnections()
    expect(await host.tickets()).toEqual(['encoded'])
  },
)

/** Bundles `entry` for workerd, and writes the configuration that serves it. */
async function openWorkerd(entry: string): Promise<Host> {
  const folder = tempFolder('workerd')
  const host = await openHost(folder.path)
  await bundle(entry, folder.file('app.js'), {
    format: 'esm',
    conditions: ['workerd'],
    external: ['cloudflare:*'],
    // pg is CommonJS. Wrangler does the same for it.
    banner: {
      js: "import { createRequire as requireAt } from 'node:module'; const require = requireAt('/');",
    },
  })
  writeFileSync(
    folder.file('config.capnp'),
    `using Workerd = import "/workerd/workerd.capnp";
    const config :Workerd.Config = (
      services = [
        (name = "shop", worker = (
          modules = [(name = "app.js", esModule = embed "app.js")],
          compatibilityDate = "2026-01-01", compatibilityFlags = ["nodejs_compat"],
          bindings = [(name = "DATABASE_URL", fromEnvironment = "DATABASE_URL")])),
        (name = "internet", network = (allow = ["local", "private"]))],
      sockets = [(name = "http", address = "127.0.0.1:${host.port}", http = (), service = "shop")]);`,
  )
  return host
}

it('drains on workerd, with one pool per request', async () => {
  const host = await openWorkerd('cloudflare.mjs')
  const start = () => host.start(binary('workerd'), ['serve', '--verbose', 'config.capnp'])
  await start()
  await host.orderThroughCrash(ORDERS.slice(0, 6), start)
  await until(() => drain(host))
  for (const dish of ORDERS) await host.order(dish)
  await until(async () => (await Promise.all([drain(host), drain(host)])).every(Boolean))
  await expectBalanced(host)
})

it('drains as a CommonJS bundle that is frozen between calls', async () => {
  const folder = tempFolder('function')
  const host = await openHost(folder.path)
  await bundle('function.mjs', folder.file('app.cjs'))
  const server = await host.start(process.execPath, ['app.cjs'])
  const open = `select query from pg_stat_activity where datname = current_database() and state like 'idle in%'`
  async function invoke<T>(call: () => Promise<T>): Promise<T> {
    server.thaw()
    const result = await call()
    server.freeze()
    await until(() => server.isFrozen())
    expect(await host.column(open)).toEqual([])
    return result
  }
  for (const dishes of [ORDERS.slice(0, 6), ORDERS]) {
    for (const dish of dishes) await invoke(() => host.order(dish))
    await until(() => invoke(() => drain(host)))
  }
  await expectBalanced(host)
})

it.for([
  ['bun', 'slow-database.mjs'],
  ['deno', 'run', '--allow-all', 'slow-database.mjs'],
  ['workerd', 'serve', 'config.capnp'],
])(
  'waits longer than the connect timeout for a login, a statement and a busy pool on %s',
  async ([name, ...args]) => {
    const host = await (name === 'workerd' ? openWorkerd('slow-database.mjs') : openHost(app.path))
    const url = new URL(host.url)
    let chunks = 0
    await using waking: TcpProxy = await tcpProxy({
      target: { host: url.hostname, port: Number(url.port) },
      onChunk: () => void waking.delay(chunks++ === 0 ? 11_000 : 0),
    })
    url.port = String(waking.port)
    await host.start(binary(name as string), args, { DATABASE_URL: url.href })
    expect(await (await host.call('/')).text()).toBe('committed')
  },
)
