/**
 * Runs the demo as a child process, and checks its results and its cleanup.
 * @module-tag slow
 */

import { existsSync, readdirSync, readFileSync } from 'node:fs'
import { type AddressInfo, connect, createServer } from 'node:net'
import pg from 'pg'
import { describe, expect, inject, it, onTestFinished } from 'vitest'
import { tempFolder } from '#support/files'
import { storeQueue } from '#support/message-engines'
import { freshDatabase } from '#support/postgres'
import { freshStore } from '#support/stores'
import { until } from '#support/wait'
import { startHoldfast } from '../../../examples/food-delivery/holdfast/start.ts'
import { createTables } from '../../../examples/food-delivery/shared/schema.ts'
import { startDemo } from './start-demo.ts'

const DEMO_MS = 480_000

/** The commit failpoints fire during start-up. The others fire in the inbox, the outbox and the queue. */
const KILL_AT = [
  'store.commit.before',
  'store.commit.after',
  'inbox.handle.begun',
  'inbox.handle.recorded',
  'inbox.handle.worked',
  'outbox.publish.flushed',
  'inbox.consume.committed',
  'inbox.consume.acked',
  'outbox.relay.read',
  'outbox.relay.published',
  'outbox.relay.deleting',
  'outbox.relay.deleted',
  'store-queue.append.inserted',
]

interface Run {
  readonly mode: string
  readonly orders: number
  readonly ended: number
  readonly anomalies: Readonly<Record<string, number>>
  readonly findings: readonly { kind: string; text: string }[]
  readonly kills: number
  readonly everythingEnded: boolean
  readonly p50Ms: number
}

function sum(anomalies: Readonly<Record<string, number>>): number {
  return Object.values(anomalies).reduce((a, b) => a + b, 0)
}

/** Returns the ids of the child processes of `pid`. */
function childrenOf(pid: number): number[] {
  return readdirSync('/proc')
    .filter((name) => /^\d+$/.test(name))
    .flatMap((name) => {
      try {
        const stat = readFileSync(`/proc/${name}/stat`, 'utf8')
        return Number(stat.slice(stat.lastIndexOf(')') + 2).split(' ')[1]) === pid ? [Number(name)] : []
      } catch {
        return [] // the process has exited since the directory was read
      }
    })
}

describe('npm start', () => {
  it(
    'finds anomalies without Holdfast and none with it, under the same faults',
    async () => {
      const demo = startDemo(['--orders', '60', '--json', '--seed', '3'])
      const code = await demo.exited
      expect(code, demo.stderr() + demo.stdout()).toBe(0)
      const { runs, ok } = JSON.parse(demo.stdout()) as { runs: Run[]; ok: boolean }
      const [naive, holdfast] = runs as [Run, Run]
      expect(ok).toBe(true)
      expect([naive.mode, holdfast.mode]).toEqual(['naive', 'holdfast'])
      expect(sum(naive.anomalies)).toBeGreaterThan(0)
      expect(holdfast.findings).toEqual([])
      expect(sum(holdfast.anomalies)).toBe(0)
      expect(holdfast).toMatchObject({ orders: 60, ended: 60, everythingEnded: true })
      expect(holdfast.kills).toBeGreaterThan(0)
      expect(demo.leftFolders()).toEqual([])
    },
    DEMO_MS,
  )

  it(
    'charges twice and exits with 1 if the inbox is disabled',
    async () => {
      const demo = startDemo(['--orders', '80', '--json', '--only', 'holdfast', '--without', 'inbox'])
      expect(await demo.exited).toBe(1)
      const { runs } = JSON.parse(demo.stdout()) as { runs: [Run] }
      expect(runs[0].anomalies.chargedTwice).toBeGreaterThan(0)
    },
    DEMO_MS,
  )

  it(
    'finds no anomalies on PostgreSQL when connections are cut at COMMIT',
    async () => {
      const url = inject('postgresUrl')
      const demo = startDemo(['--orders', '40', '--json', '--only', 'holdfast', '--store', url])
      const code = await demo.exited
      expect(code, demo.stderr() + demo.stdout()).toBe(0)
      const { runs } = JSON.parse(demo.stdout()) as { runs: [Run] }
      expect(sum(runs[0].anomalies)).toBe(0)
    },
    DEMO_MS,
  )

  it(
    'finds no anomalies when the services crash at each failpoint',
    async () => {
      const args = ['--orders', '300', '--json', '--only', 'holdfast', '--faults', 'none']
      const demo = startDemo([...args, '--kill-at', KILL_AT.join(',')])
      expect(await demo.exited, demo.stderr() + demo.stdout()).toBe(0)
      const { runs } = JSON.parse(demo.stdout()) as { runs: [Run] }
      expect(runs[0].findings).toEqual([])
      expect(runs[0]).toMatchObject({ ended: 300, everythingEnded: true })
      // All orders may be finished before a service has crashed at each of its failpoints.
      expect(runs[0].kills).toBeGreaterThanOrEqual(3 * KILL_AT.length)
      expect(runs[0].kills).toBeLessThanOrEqual(4 * KILL_AT.length)
    },
    DEMO_MS,
  )

  it(
    'writes the files for --html, --history and --keep',
    async () => {
      const folder = tempFolder('demo-output')
      onTestFinished(folder.remove)
      const [html, history, keep] = ['page.html', 'history.jsonl', 'kept'].map(folder.file) as [
        string,
        string,
        string,
      ]
      const demo = startDemo([
        '--orders',
        '20',
        '--faults',
        'none',
        '--only',
        'holdfast',
        '--html',
        html,
        '--history',
        history,
        '--keep',
        keep,
      ])
      expect(await demo.exited, demo.stderr()).toBe(0)
      expect(demo.stdout()).toContain('all orders finished')
      const page = readFileSync(html, 'utf8')
      expect(page).toContain('<svg')
      expect(page).not.toMatch(/<script|src=|href=|@import/)
      const lines = readFileSync(history, 'utf8')
        .trim()
        .split('\n')
        .map((line) => JSON.parse(line))
      const placed = lines.filter((l) => l.f === 'place-order')
      // On a busy machine a request can time out, and the customer repeats it.
      const repeated = placed.filter((l) => l.type === 'info').length
      expect(placed.filter((l) => l.type === 'invoke')).toHaveLength(20 + repeated)
      expect(placed.filter((l) => l.type === 'ok')).toHaveLength(20)
      expect(lines.map((l) => l.index)).toEqual(lines.map((_, i) => i))
      const ended = lines.filter((l) => l.f === 'end-order')
      expect(ended).toHaveLength(40)
      // A process has one operation in flight, so its lines alternate between an invocation and its response.
      for (const process of new Set(lines.map((l) => l.process))) {
        const own = lines.filter((l) => l.process === process)
        expect(own.map((l) => l.type === 'invoke')).toEqual(own.map((_, i) => i % 2 === 0))
      }
      expect(ended.filter((l) => l.type === 'ok')).toHaveLength(20)
      for (const service of ['order', 'payment', 'restaurant', 'delivery', 'queue'])
        expect(existsSync(`${keep}/holdfast/${service}.db`)).toBe(true)
    },
    DEMO_MS,
  )

  it.runIf(existsSync('/proc')).each([
    ['the services', 4, /running/, ['--only', 'holdfast', '--verbose']],
    ['the sites', 3, /three sites/, ['--flow', 'replicas', '--orders', '3000']],
    ['the coordinators', 2, /two coordinators/, ['--flow', 'two-phase', '--store', inject('postgresUrl')]],
  ] as const)(
    'stops %s and deletes its files when interrupted',
    async (who, count, running, args) => {
      const demo = startDemo(args)
      const pid = demo.child.pid ?? 0
      const processes = await until(
        () => {
          const found = childrenOf(pid)
          return found.length >= count && running.test(demo.stdout()) ? found : undefined
        },
        { what: `${who} to run` },
      )
      demo.child.kill('SIGINT')
      expect(await demo.exited).toBe(130)
      await until(() => processes.every((one) => !existsSync(`/proc/${one}`)), { what: `${who} to end` })
      expect(demo.leftFolders()).toEqual([])
    },
    DEMO_MS,
  )

  it('reports invalid usage in one line and exits with 64', async () => {
    const demo = startDemo(['--orders', 'many', '--json'])
    expect(await demo.exited).toBe(64)
    expect(demo.stderr()).toBe('demo: --orders must be a whole number from 1 to 100000, got "many"\n')
    expect(JSON.parse(demo.stdout())).toMatchObject({
      ok: false,
      error: { code: 'USAGE', outcome: 'not-applied' },
    })
  })

  it('names the option when the server cannot be reached', async () => {
    const demo = startDemo(['--orders', '5', '--store', 'postgres://127.0.0.1:1/x', '--json'])
    expect(await demo.exited).toBe(1)
    expect(demo.stderr()).toMatch(
      /^demo: connect ECONNREFUSED .*: check the connection string in --store, .*\n$/m,
    )
    expect(JSON.parse(demo.stdout())).toMatchObject({ error: { code: 'DEMO_FAILED' }, ok: false })
  })

  it('rejects unwritable output paths before the run starts', async () => {
    for (const option of ['--html', '--history', '--keep']) {
      const demo = startDemo(['--orders', '5', option, '/dev/null/x'])
      expect([option, await demo.exited, demo.stdout()]).toEqual([option, 64, ''])
      expect(demo.stderr()).toMatch(new RegExp(`^demo: ${option}: /dev/null/x cannot be written: .*\\n$`))
    }
  })
})

it('runs a service that starts before its database', async () => {
  await using database = await freshDatabase()
  const client = new pg.Client({ connectionString: database.url })
  await client.connect()
  onTestFinished(() => client.end())
  for (const statement of createTables('payment', 'postgres')) await client.query(statement)
  await client.query("insert into account values ('ada', 5000, 5000)")

  const url = new URL(database.url)
  const server = { port: Number(url.port), host: url.hostname }
  let isUp = false
  let refused = 0
  const proxy = createServer((socket) => {
    socket.on('error', () => {})
    if (!isUp) {
      refused++
      socket.destroy()
      return
    }
    const inside = connect(server).on('error', () => {})
    socket.pipe(inside).pipe(socket)
  })
  await new Promise<void>((resolve) => proxy.listen(0, '127.0.0.1', resolve))
  onTestFinished(() => void proxy.close())
  url.host = `127.0.0.1:${(proxy.address() as AddressInfo).port}`

  await using queue = await freshStore('sqlite')
  await using broker = storeQueue(queue.store, { partitions: 1 })
  const starting = startHoldfast('payment', {
    database: { kind: 'postgres', url: url.href },
    broker,
    losesCommit: undefined,
    without: undefined,
  })
  await until(() => refused > 1, { what: 'the service to retry its connection' })
  const order = {
    type: 'placed',
    data: {
      orderId: 'o1',
      customer: 'ada',
      dish: 'pho',
      quantity: 1,
      priceCents: 2_000,
      menuVersion: 1,
      totalCents: 2_000,
    },
  }
  await broker.publish(
    [{ id: 'm1', topic: 'orders', key: 'o1', payload: JSON.stringify(order), headers: {}, publishedAtMs: 1 }],
    { signal: AbortSignal.timeout(10_000) },
  )

  isUp = true
  const service = await starting
  try {
    await until(
      async () => (await client.query('select balance_cents from account')).rows[0].balance_cents === '3000',
      { deadlineMs: 30_000, what: 'the order to be charged' },
    )
  } finally {
    await service.stop()
  }
}, 60_000)
