import { fork } from 'node:child_process'
import { once } from 'node:events'
import { setTimeout as sleep } from 'node:timers/promises'
import type pg from 'pg'
import type { Bench, BenchOptions } from '../lib/bench.ts'
import { startProxy } from '../lib/proxy.ts'
import { atLeast, atMost, type BenchTarget, median, pairedRatio, type Sample, toRows } from '../lib/report.ts'
import { openPool, withDatabase } from '../lib/server.ts'
import { cpuOfServer } from '../lib/server-cpu.ts'
import { walBytes } from '../lib/wal-bytes.ts'
import { startRedis } from '../locks/servers.ts'
import type { Input, Queue, Setup } from './queue.ts'
import { measureStarts, STARTERS, STARTS } from './starts.ts'
import { SYSTEMS, type System } from './systems.ts'
import type { Finished, Report } from './worker.ts'

interface Case extends Partial<Pick<Setup, 'kinds' | 'keys' | 'writes'>> {
  readonly metric: string
  readonly systems: readonly System[]
  /** Set for a fleet. Otherwise one worker runs all jobs. */
  readonly workers?: number
  readonly addedMs?: number
  /** If true, clients start the jobs one by one while the worker runs. Otherwise all jobs wait when it starts. */
  readonly isLive?: boolean
  /** Names the metrics of what a job costs, if they are measured. */
  readonly costs?: string
  readonly minRounds?: number
  /** The size of the backlog. Default `JOBS`. */
  readonly jobs?: number
  /** The minimum ratio of the first system to the second. */
  readonly target?: number
}

const PEER = 'graphile-worker'
const ON_POSTGRES = [
  'holdfast',
  'by hand',
  PEER,
  'graphile-worker (local queue)',
  'pg-boss',
  'bullmq (postgres)',
] as const
const ALL = [...ON_POSTGRES, 'bullmq (redis)'] as const
const LIMITED = ['holdfast (limit)', 'holdfast (limit per key)', 'graphile-worker (limit per key)'] as const
const PLAIN = 'holdfast (plain write)'
const WRITERS = [PLAIN, 'graphile-worker (marker)', 'graphile-worker (local queue, marker)'] as const
const ORDERED = 'holdfast (ordered)'
const ORDERED_PEERS = ['pg-boss (key_strict_fifo)', 'graphile-worker (named queues)'] as const
const NEARBY = 'one write each, nearby'
const FAR = 'one write each, 5 ms added'

const CASES: readonly Case[] = [
  {
    metric: NEARBY,
    systems: [...ALL, ...WRITERS, 'pg-boss (transactional)'],
    writes: true,
    costs: 'write',
    minRounds: 5,
  },
  { metric: FAR, systems: ['holdfast', PEER, ...WRITERS], writes: true, addedMs: 5 },
  { metric: 'backlog, 0 ms added', systems: [...ALL, ...LIMITED], costs: 'backlog' },
  { metric: 'backlog, 2 ms added', systems: ON_POSTGRES, addedMs: 2 },
  ...[10, 1_000].map((keys) => ({
    metric: `ordered, ${keys} keys`,
    systems: [ORDERED, ...ORDERED_PEERS] as const,
    keys,
  })),
  {
    metric: 'batches, a write per batch',
    systems: ['holdfast (batches)', 'pg-boss (batches)'],
    jobs: 60_000,
    target: 2,
  },
  {
    metric: 'batches, a write per job',
    systems: [
      'holdfast (batches, a write per job)',
      'graphile-worker (local queue, marker)',
      'pg-boss (batches, a write per job)',
    ],
    writes: true,
    jobs: 20_000,
    target: 3,
  },
  {
    metric: 'batches of one',
    systems: ['holdfast (batches of one)', 'graphile-worker (marker)'],
    writes: true,
    target: 1.3,
  },
  { metric: 'three kinds', systems: ALL, kinds: 3 },
  { metric: 'single starts', systems: ALL, isLive: true },
  ...[0, 2].flatMap((addedMs) =>
    [4, 8, 24].map((workers) => ({
      metric: `fleet of ${workers}, ${addedMs} ms added`,
      systems: ['holdfast', PEER, 'pg-boss'] as const,
      workers,
      addedMs,
    })),
  ),
]

const JOBS = 10_000
const SLOTS = 10
/** The share of the jobs that a worker runs before the measurement begins, while Node compiles its code. */
const WARM_UP = 0.3
const FLEET_JOB_MS = 2_000
const DEADLINE_MS = 120_000

/**
 * Compares jobs with Graphile Worker, pg-boss, BullMQ and hand-written SQL, in real worker processes.
 * - The main case: one worker with ten slots runs a backlog of jobs that each write one row. Some systems commit that write once,
 *   and the others may repeat it.
 * - The same worker runs empty jobs: a backlog, jobs of three kinds, and jobs that ten clients start one by one.
 * - It also runs a backlog of empty jobs that must stay in order within each of 10 or 1,000 keys.
 * - Batch jobs write their rows with one statement per batch or per job, in batches of 100 or of one.
 * - One call adds 20 or 5,000 jobs.
 * - A fleet: N workers with one slot each get N jobs of 2 s.
 *
 * Some cases run again behind a proxy that adds 2 or 5 ms to each round trip of the workers.
 */
export const bench: Bench = {
  async run(options) {
    const samples: Sample[] = []
    const redis = await startRedis()
    if (redis === undefined) throw new Error('the benchmark of jobs needs redis-server')
    try {
      // A fleet takes long to start, so it serves all rounds.
      for (const one of CASES.filter(({ metric }) => metric.includes(options.only ?? '')))
        for (let round = 0; round < (one.workers ? 1 : Math.max(options.rounds, one.minRounds ?? 0)); round++)
          for (const system of one.systems) samples.push(...(await measure(options, one, system, redis.url)))
      for (const one of STARTS.filter(({ metric }) => metric.includes(options.only ?? '')))
        for (let round = 0; round < options.rounds; round++)
          for (const system of STARTERS) samples.push(await measureStarts(options, one, system))
    } finally {
      redis.stop()
    }
    return { bench: 'jobs', rows: toRows(samples), targets: targetsOf(samples) }
  },
}

function targetsOf(samples: readonly Sample[]): BenchTarget[] {
  const against = (metric: string, system: System, other: System) =>
    [`${metric}: ${system} against ${other}`, pairedRatio(samples, metric, system, other)] as const
  function commitsOf(system: System) {
    const own = samples.filter((sample) => sample.metric === 'write: commits' && sample.system === system)
    return [`write: commits of ${system}`, median(own.map(({ value }) => value))] as const
  }
  return [
    atLeast(...against(NEARBY, 'holdfast', 'graphile-worker (marker)'), 1.1),
    atLeast(...against(FAR, 'holdfast', 'graphile-worker (marker)'), 2.2),
    atLeast(...against(NEARBY, PLAIN, PEER), 1.5),
    atLeast(...against(FAR, PLAIN, PEER), 3),
    atMost(...against('write: cpu', PLAIN, PEER), 1.05),
    atMost(...against('write: cpu', 'holdfast', 'graphile-worker (marker)'), 1.5),
    atMost(...against('write: cpu', 'holdfast', 'pg-boss (transactional)'), 1),
    atMost(...commitsOf(PLAIN), 1.3),
    atMost(...commitsOf('holdfast'), 1.3),
    ...CASES.filter(({ keys }) => keys).map(({ metric }) =>
      atLeast(
        `${metric}: ${ORDERED} against the better peer`,
        pairedRatio(samples, metric, ORDERED, ORDERED_PEERS),
        2,
      ),
    ),
    ...CASES.flatMap(({ metric, systems: [own, peer], target }) =>
      target && own && peer ? atLeast(...against(metric, own, peer), target) : [],
    ),
    ...STARTS.map(({ metric }) => atMost(...against(metric, 'holdfast', 'pg-boss'), 1)),
    ...CASES.filter(({ workers }) => workers).map(({ metric }) =>
      atMost(...against(metric, 'holdfast', PEER), 1.2),
    ),
  ].filter(({ value }) => !Number.isNaN(value))
}

type Result = Omit<Sample, 'system'>

function measure(options: BenchOptions, one: Case, system: System, redisUrl: string): Promise<Sample[]> {
  const { metric, workers, addedMs, keys, kinds = 1, writes = false, jobs = JOBS } = one
  return withDatabase(options.serverUrl, async (url) => {
    const setup = { system, url, redisUrl, kinds, keys, writes, slots: SLOTS, connections: SLOTS }
    const pool = openPool(url, 1)
    await pool.query('create table effect (n integer); create table marker (job integer primary key)')
    const queue = await SYSTEMS[system]({ ...setup, writes: false }, async () => {})
    const proxy = addedMs ? await startProxy(url, addedMs) : undefined
    const ofWorker = { ...setup, url: proxy?.url ?? url }
    try {
      const results = workers
        ? await measureFleet(queue, ofWorker, metric, workers, options.rounds)
        : await measureWorker(queue, ofWorker, one, Math.ceil(jobs * options.scale), pool)
      for (const result of results)
        options.progress(
          `${result.metric}: ${system}: ${result.value.toFixed(result.value < 10 ? 2 : 0)} ${result.unit}`,
        )
      return results.map((result) => ({ system, ...result }))
    } finally {
      await Promise.all([queue.close(), pool.end()])
      proxy?.close()
    }
  })
}

async function measureFleet(queue: Queue, setup: Setup, metric: string, size: number, rounds: number) {
  await using fleet = await startWorkers(size, { ...setup, slots: 1, connections: 3, jobMs: FLEET_JOB_MS })
  const results: Result[] = []
  for (let round = 0; round < rounds; round++) {
    await sleep(1_000)
    const startMs = Date.now()
    await queue.addMany(inputsOf(size))
    const { times, numbers: _, ...faults } = await fleet.finish(size)
    results.push({ metric, unit: 'ms', value: Math.max(...times) - startMs, ...faults })
  }
  return results
}

/** For some backlogs in PostgreSQL, also measures what it costs to run a job. Adding it is not counted. */
async function measureWorker(
  queue: Queue,
  setup: Setup,
  { metric, isLive, costs }: Case,
  count: number,
  pool: pg.Pool,
) {
  const inputs = inputsOf(count)
  if (!isLive) await fill(setup, inputs, pool)
  const serverCpu = await cpuOfServer(pool)
  const before = await readCosts(pool)
  const progress: { done: number; cpuUs: number }[] = []
  const worker = await startWorkers(1, { ...setup, jobMs: 0 }, (done, cpuUs) =>
    progress.push({ done, cpuUs: cpuUs + serverCpu() }),
  )
  async function startOneByOne(): Promise<void> {
    for (let input = inputs.pop(); input !== undefined; input = inputs.pop()) await queue.add(input)
  }
  if (isLive) await Promise.all(Array.from({ length: SLOTS }, startOneByOne))
  const { times, numbers, ...faults } = await worker
    .finish(count)
    .finally(() => worker[Symbol.asyncDispose]())
  const measured = times.slice(count * WARM_UP)
  const perSecond = (1_000 * measured.length) / (Number(measured.at(-1)) - Number(measured[0]))
  const results: Result[] = [{ metric, unit: 'jobs/s', value: perSecond, ...faults }]
  if (setup.keys !== undefined)
    results.push({
      metric: `${metric}: out of order`,
      unit: 'jobs',
      value: countOvertaken(numbers, setup.keys),
    })
  if (costs === undefined || setup.system === 'bullmq (redis)') return results
  await sleep(300) // a connection reports its pages when it ends
  const after = await readCosts(pool)
  const [first, last] = [progress.findLast(({ done }) => done <= count * WARM_UP), progress.at(-1)]
  const cpuUs = (Number(last?.cpuUs) - Number(first?.cpuUs)) / (Number(last?.done) - Number(first?.done))
  return [
    ...results,
    { metric: `${costs}: cpu`, unit: 'µs', value: cpuUs },
    { metric: `${costs}: pages`, unit: 'pages', value: (after.pages - before.pages) / count },
    { metric: `${costs}: walBytes`, unit: 'bytes', value: (after.walBytes - before.walBytes) / count },
    { metric: `${costs}: commits`, unit: 'commits', value: (after.commits - before.commits) / count },
  ]
}

/** Uses its own connections, because the statistics count the pages of a connection only after it has ended. */
async function fill(setup: Setup, inputs: readonly Input[], pool: pg.Pool): Promise<void> {
  const queue = await SYSTEMS[setup.system as System]({ ...setup, writes: false }, async () => {})
  await queue.addMany(inputs).finally(() => queue.close())
  await pool.query('vacuum analyze')
}

/** `commits` counts the transactions that have written. */
async function readCosts(pool: pg.Pool): Promise<{ pages: number; walBytes: number; commits: number }> {
  await pool.query('select pg_stat_force_next_flush()')
  const { rows } = await pool.query(
    `select (blks_hit + blks_read)::float8 as pages, pg_snapshot_xmax(pg_current_snapshot())::text::float8 as commits
      from pg_stat_database where datname = current_database()`,
  )
  return { ...rows[0], walBytes: await walBytes(pool) }
}

/** Counts the jobs that have finished after a later job of their key. */
function countOvertaken(numbers: readonly number[], keys: number): number {
  const highest = Array<number>(keys).fill(-1)
  return numbers.filter((n) => {
    highest[n % keys] = Math.max(n, Number(highest[n % keys]))
    return n < Number(highest[n % keys])
  }).length
}

const inputsOf = (length: number) => Array.from({ length }, (_, n) => ({ n }))

async function startWorkers(
  size: number,
  setup: Setup & { jobMs: number },
  onReport?: (done: number, cpuUs: number) => void,
) {
  const finished: Finished[] = []
  const children: ReturnType<typeof fork>[] = []
  for (let i = 0; i < size; i++) {
    const child = fork(new URL('./worker.ts', import.meta.url), [JSON.stringify(setup)])
    children.push(child)
    child.on('message', (report: Report) => {
      finished.push(...report.finished)
      onReport?.(finished.length, report.cpuUs)
    })
    await once(child, 'message', { signal: AbortSignal.timeout(DEADLINE_MS) })
  }
  return {
    async finish(count: number) {
      const untilMs = Date.now() + DEADLINE_MS
      const distinct = () => new Set(finished.map(([n]) => n)).size
      while ((finished.length < count || distinct() < count) && Date.now() < untilMs) await sleep(100)
      const faults = { lost: count - distinct(), duplicated: finished.length - distinct() }
      return {
        numbers: finished.map(([n]) => n),
        times: finished.splice(0).map(([, atMs]) => atMs),
        ...faults,
      }
    },
    async [Symbol.asyncDispose]() {
      for (const child of children) child.disconnect()
      await Promise.all(children.map((child) => once(child, 'exit')))
    },
  }
}
