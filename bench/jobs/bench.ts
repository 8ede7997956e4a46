import { fork } from 'node:child_process'
import { once } from 'node:events'
import { type AddressInfo, connect, createServer } from 'node:net'
import { setTimeout as sleep } from 'node:timers/promises'
import type { Bench, BenchOptions } from '../lib/bench.ts'
import { atLeast, atMost, pairedRatio, type Sample, toRows } from '../lib/report.ts'
import { openPool, withDatabase } from '../lib/server.ts'
import { type Queue, type Setup, SYSTEMS } from './systems.ts'
import type { Finished } from './worker.ts'

interface Case {
  readonly metric: string
  /** Undefined for a backlog, which one worker runs. */
  readonly workers: number | undefined
  readonly addedMs: number
}

const CASES: readonly Case[] = [0, 2].flatMap((addedMs) =>
  [undefined, 4, 8, 24].map((workers) => ({
    metric: `${workers ? `fleet of ${workers}` : 'backlog'}, ${addedMs} ms added`,
    workers,
    addedMs,
  })),
)
const BACKLOG = 10_000
const FLEET_JOB_MS = 2_000
const DEADLINE_MS = 120_000
const PEER = 'graphile-worker'

/**
 * Compares jobs with Graphile Worker and pg-boss, in real worker processes.
 * - A fleet: N workers with one slot each get N jobs of 2 s.
 * - A backlog: one worker with 20 slots runs empty jobs, without and with limits.
 *
 * Both run again behind a proxy that adds 2 ms to each round trip of the workers.
 */
export const bench: Bench = {
  async run(options) {
    const samples: Sample[] = []
    const cases = CASES.filter(({ metric }) => metric.includes(options.only ?? ''))
    for (const one of cases) {
      // A fleet takes long to start, so it serves all rounds.
      for (let round = 0; round < (one.workers ? 1 : options.rounds); round++)
        for (const system of systemsOf(one)) samples.push(...(await measure(options, one, system)))
    }
    const targets = cases.flatMap((one) =>
      systemsOf(one)
        .filter((system) => system.startsWith('holdfast'))
        .map((system) => {
          const name = `${one.metric}: ${system} against ${PEER}`
          const ratio = pairedRatio(samples, one.metric, system, PEER)
          return one.workers ? atMost(name, ratio, 1.2) : atLeast(name, ratio, 1)
        }),
    )
    return { bench: 'jobs', rows: toRows(samples), targets }
  },
}

function systemsOf({ workers }: Case): string[] {
  return Object.keys(SYSTEMS).filter((system) => workers === undefined || !system.includes('limit'))
}

function measure(
  options: BenchOptions,
  { metric, workers, addedMs }: Case,
  system: string,
): Promise<Sample[]> {
  return withDatabase(options.serverUrl, async (url) => {
    const queue = (await SYSTEMS[system]?.(
      { system, url, slots: 1, connections: 2 },
      async () => {},
    )) as Queue
    const proxy = addedMs > 0 ? await startProxy(url, addedMs) : undefined
    const target = { system, url: proxy?.url ?? url }
    try {
      const results = workers
        ? await measureFleet(queue, target, workers, options.rounds)
        : [await measureBacklog(queue, target, Math.ceil(BACKLOG * options.scale))]
      for (const { value, unit } of results)
        options.progress(`${metric}: ${system}: ${value.toFixed(0)} ${unit}`)
      return results.map((result) => ({ system, metric, ...result }))
    } finally {
      await queue.close()
      proxy?.close()
    }
  })
}

type Target = Pick<Setup, 'system' | 'url'>

async function measureFleet(queue: Queue, target: Target, size: number, rounds: number) {
  await using fleet = await startWorkers(size, { ...target, slots: 1, connections: 3, jobMs: FLEET_JOB_MS })
  const results = []
  for (let round = 0; round < rounds; round++) {
    await sleep(1_000)
    const startMs = Date.now()
    await queue.add(inputsOf(size))
    const { times, ...faults } = await fleet.finish(size)
    results.push({ unit: 'ms', value: Math.max(...times) - startMs, ...faults })
  }
  return results
}

/** Measures from the end of the first job to the end of the last. */
async function measureBacklog(queue: Queue, target: Target, count: number) {
  await queue.add(inputsOf(count))
  const pool = openPool(target.url, 1)
  await pool.query('analyze').finally(() => pool.end())
  await using fleet = await startWorkers(1, { ...target, slots: 20, connections: 10, jobMs: 0 })
  const { times, ...faults } = await fleet.finish(count)
  return {
    unit: 'jobs/s',
    value: (1_000 * times.length) / (Number(times.at(-1)) - Number(times[0])),
    ...faults,
  }
}

const inputsOf = (length: number) => Array.from({ length }, (_, n) => ({ n }))

async function startWorkers(size: number, setup: Setup & { jobMs: number }) {
  const finished: Finished[] = []
  const children: ReturnType<typeof fork>[] = []
  for (let i = 0; i < size; i++) {
    const child = fork(new URL('./worker.ts', import.meta.url), [JSON.stringify(setup)])
    children.push(child.on('message', (more: Finished[]) => finished.push(...more)))
    await once(child, 'message', { signal: AbortSignal.timeout(DEADLINE_MS) })
  }
  return {
    async finish(count: number) {
      const untilMs = Date.now() + DEADLINE_MS
      const distinct = () => new Set(finished.map(([n]) => n)).size
      while ((finished.length < count || distinct() < count) && Date.now() < untilMs) await sleep(100)
      const faults = { lost: count - distinct(), duplicated: finished.length - distinct() }
      return { times: finished.splice(0).map(([, atMs]) => atMs), ...faults }
    },
    async [Symbol.asyncDispose]() {
      for (const child of children) child.disconnect()
      await Promise.all(children.map((child) => once(child, 'exit')))
    },
  }
}

/** Delays everything that a client sends. */
async function startProxy(url: string, addedMs: number) {
  const address = new URL(url)
  const upstream = { host: address.hostname, port: Number(address.port || 5432), noDelay: true }
  const proxy = createServer({ noDelay: true }, (client) => {
    const server = connect(upstream)
    client.on('data', (bytes) => setTimeout(() => server.write(bytes), addedMs))
    server.pipe(client)
    client.on('error', () => {}).on('close', () => server.destroy())
    server.on('error', () => {}).on('close', () => client.destroy())
  })
  await once(proxy.listen(0, '127.0.0.1'), 'listening')
  address.host = `127.0.0.1:${(proxy.address() as AddressInfo).port}`
  return { url: address.href, close: () => proxy.close() }
}
