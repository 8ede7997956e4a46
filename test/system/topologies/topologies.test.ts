/**
 * Runs one application on each topology, in a web process and two worker processes. Each capability must either
 * have the right effects, or throw a clear error before anything commits. The scaling page must say which.
 */
import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { isHoldfastError } from 'holdfast'
import { toNodeHandler } from 'holdfast/http'
import { handlePeerRequest } from 'holdfast/replica'
import { expect, it, onTestFailed, onTestFinished } from 'vitest'
import { startFixture } from '#support/process'
import { LONG_WAIT_MS } from '#support/time/limits'
import { until } from '#support/wait'
import { holdfast as command } from '../../cli/run.ts'
import { query } from '../../shards/client.ts'
import {
  type Application,
  type Deployment,
  openApplication,
  replicaOf,
  TABLES,
  type Table,
} from './application.ts'
import { CAPABILITIES, type Row, type Scene } from './capabilities.ts'
import { CITUS_URL, plainDatabase, TOPOLOGIES } from './topologies.ts'

const COMMANDS = '`status` and `doctor`'

const runs = TOPOLOGIES.filter(({ needsCitus }) => CITUS_URL || !needsCitus).flatMap((topology) =>
  topology.libraries.map((library) => [topology.title, library, topology] as const),
)

it('the scaling page names each topology', () => {
  const titles = TOPOLOGIES.map(({ title }) => title)
  expect(documentedSection().replaceAll('\n', ' ')).toContain(`: ${titles.join(', ')}.`)
  for (const [, topology] of documentedExceptions()) expect(titles).toContain(topology)
})

it.for(runs)(
  '%s with %s does what the scaling page says',
  { timeout: 4 * LONG_WAIT_MS },
  async ([title, library, topology]) => {
    const { layout, stores = ['shop'], prefix = '', readFrom, bank, during } = await topology.start()
    const { url: bankUrl, schema: bankSchema } = bank ?? {
      url: await plainDatabase(prefix),
      schema: 'holdfast',
    }
    const { deployment, web } = await startWeb({ library, layout, stores, prefix, bankUrl, bankSchema })
    // Citus has no tables yet. The other topologies were migrated by their owner.
    if (topology.needsCitus) await web.stores.migrate()
    const workers = await Promise.all([startWorker(deployment), startWorker(deployment)])

    async function rowsOf(own: Table): Promise<Row[]> {
      const read = (url: string) => query<Row>(url, `select id, what, updates from ${prefix}${own}`)
      return (await Promise.all([...new Set([...readFrom, bankUrl])].map(read))).flat()
    }
    const kill = async (pid: number) => void (await workers.find((worker) => worker.pid === pid)?.kill())
    const outcomes = new Map<Table, string>()
    async function useAll(): Promise<void> {
      const sceneOf = (own: Table): Scene => ({ stores: web.stores, table: prefix + own, rowsOf, kill })
      await Promise.all(TABLES.map(async (own) => outcomes.set(own, await outcomeOf(own, sceneOf(own)))))
    }
    await (during ?? ((requests) => requests()))(useAll)
    const results = Object.fromEntries(TABLES.map((own) => [CAPABILITIES[own].title, outcomes.get(own)]))
    expect({ ...results, [COMMANDS]: await outcomeOfCommands(deployment) }).toEqual(documentedFor(title))

    // A duplicate could arrive after the effects were counted, so count again when no work is left.
    await Promise.all(workers.map((worker) => worker.kill('SIGTERM')))
    const last = web.stores.worker()
    await until(() => last.drain(), { what: 'all work to finish' })
    await web.close()
    for (const own of TABLES) {
      const rows = await rowsOf(own)
      if (outcomes.get(own) === 'yes') CAPABILITIES[own].check(rows)
      else expect(rows, `the rows of the refused capability ${own}`).toEqual([])
    }
  },
)

/** Returns the capability's cell in the table: `yes`, or the code of the refusal. Any other text is a failure. */
async function outcomeOf(own: Table, scene: Scene): Promise<string> {
  const { use, check } = CAPABILITIES[own]
  async function isComplete(): Promise<true> {
    check(await scene.rowsOf(own))
    return true
  }
  try {
    await use(scene)
    await until(isComplete, { intervalMs: 500, what: 'the right effects' })
    return 'yes'
  } catch (error) {
    console.error(scene.table, error)
    const isRefusal = isHoldfastError(error) && error.outcome === 'not-applied'
    return isRefusal ? `\`${error.code}\`` : String(Object(error).cause ?? error)
  }
}

/** Runs `status` and `doctor` as an operator would. Returns `yes`, or what they have complained about. */
async function outcomeOfCommands(deployment: Deployment): Promise<string> {
  for (const args of [['status', '--max-lag', '60s'], ['doctor']]) {
    // Each command needs a new file, because a module is loaded only once.
    const config = `.cache/topology-${randomBytes(4).toString('hex')}.config.ts`
    mkdirSync('.cache', { recursive: true })
    writeFileSync(
      config,
      `import { openApplication } from '../test/system/topologies/application.ts'
      export const application = openApplication(${JSON.stringify(deployment)})
      export default application.stores.worker()`,
    )
    const { code, out, err } = await command([...args, '--config', config])
    await (await import(`${process.cwd()}/${config}`)).application.close()
    rmSync(config)
    if (code !== 0) return out + err
  }
  return 'yes'
}

/** Opens the application in this process, and serves its participant and the bank's replica. */
async function startWeb(
  given: Omit<Deployment, 'webUrl'>,
): Promise<{ deployment: Deployment; web: Application }> {
  const server = createServer().listen(0, '127.0.0.1')
  await once(server, 'listening')
  const deployment = { ...given, webUrl: `http://127.0.0.1:${(server.address() as AddressInfo).port}` }
  const web = openApplication(deployment)
  onTestFinished(async () => {
    server.close().closeAllConnections()
    await web.close()
  })
  const replica = replicaOf(web.bank, 'bank', deployment)
  async function route(request: Request): Promise<Response> {
    const [, name, customer = ''] = new URL(request.url).pathname.split('/')
    if (name === 'credit') return (await web.stores.of(customer)).credit(request)
    const { status, body } = await handlePeerRequest(replica, await request.text())
    return new Response(body, { status, headers: { 'content-type': 'application/json' } })
  }
  server.on('request', toNodeHandler(route))
  await web.bank.worker([replica.replication()]).start()
  return { deployment, web }
}

async function startWorker(deployment: Deployment) {
  const worker = startFixture(new URL('worker.ts', import.meta.url), { args: [JSON.stringify(deployment)] })
  onTestFailed(() => console.error(`the log of worker ${worker.pid}:\n${worker.stderr()}`))
  await worker.line(({ isStarted }) => isStarted === true)
  return worker
}

/** Returns the outcome of each capability on a topology, which is "yes" unless the page lists an exception. */
function documentedFor(title: string): Record<string, string> {
  const capabilities = [...TABLES.map((own) => CAPABILITIES[own].title), COMMANDS]
  const exceptions = documentedExceptions().filter(([, topology]) => topology === title)
  return Object.fromEntries([
    ...capabilities.map((capability) => [capability, 'yes']),
    ...exceptions.map(([capability, , error]) => [capability, error]),
  ])
}

/** Returns the capability, the topology and the error of each row in the page's table. */
function documentedExceptions(): string[][] {
  return [...documentedSection().matchAll(/^\| (.+) \| (.+) \| (`\w+`) \|$/gm)].map((row) => row.slice(1))
}

function documentedSection(): string {
  const page = readFileSync('docs/scaling/sharding.md', 'utf8')
  return page.slice(page.indexOf('## What works where'))
}
