import { type ChildProcess, spawn } from 'node:child_process'
import { createInterface } from 'node:readline'
import { fileURLToPath } from 'node:url'
import type { Bench, BenchOptions } from '../lib/bench.ts'
import { atLeast, atMost, type BenchTarget, pairedRatio, type Sample, toRows } from '../lib/report.ts'
import { openPool, withDatabase } from '../lib/server.ts'
import { COUNTS } from './counts.ts'
import type { Answer, Job } from './job.ts'

const WORKER = fileURLToPath(new URL('./worker.ts', import.meta.url))
const SYSTEMS: readonly Job['system'][] = ['holdfast', 'dbos', 'control']
const CASES: readonly Pick<Job, 'steps' | 'kind' | 'concurrency'>[] = [
  { steps: 1, kind: 'trivial', concurrency: 64 },
  { steps: 3, kind: 'trivial', concurrency: 64 },
  { steps: 3, kind: 'trivial', concurrency: 1 },
  { steps: 3, kind: 'row', concurrency: 64 },
  { steps: 3, kind: 'waiting', concurrency: 100 },
]
const WAITING = '3 waiting steps, 100 at a time'

/**
 * Compares sagas with DBOS Transact and with a minimal baseline, and counts what waiting costs. Also measures
 * how long 50 unfinished sagas take to recover after a crash. Counts and recovery are measured once.
 */
export const bench: Bench = {
  async run(options) {
    const { serverUrl, rounds, only, progress } = options
    const samples: Sample[] = []
    const wanted = (metric: string): boolean => only === undefined || metric.includes(only)
    for (let round = 1; round <= rounds; round++) {
      for (const one of CASES) {
        const metric = `${one.steps} ${one.kind} ${one.steps === 1 ? 'step' : 'steps'}, ${one.concurrency} at a time`
        if (wanted(metric)) samples.push(...(await measureSystems(options, round, metric, one)))
      }
    }
    for (const system of wanted('recovery') ? (['holdfast', 'dbos'] as const) : []) {
      const value = await recover(serverUrl, system)
      samples.push({ system, metric: 'recovery of 50 half-done sagas', unit: 'ms', value })
      progress(`recovery: ${system}: ${value.toFixed(0)} ms`)
    }
    const targets: BenchTarget[] = wanted(WAITING)
      ? [atLeast('saga.waiting.vsDbos', pairedRatio(samples, WAITING, 'holdfast', 'dbos'), 1)]
      : []
    for (const { metric, unit, target, measure } of COUNTS.filter(({ metric }) =>
      wanted(`count: ${metric}`),
    )) {
      const value = await withDatabase(serverUrl, (url) => measure(url, options.scale))
      samples.push({ system: 'holdfast', metric, unit, value })
      if (target !== undefined) targets.push(atMost(target.name, value, target.atMost))
      progress(`${metric}: ${value.toFixed(2)} ${unit}`)
    }
    return { bench: 'saga', rows: toRows(samples), targets }
  },
}

async function measureSystems(
  { serverUrl, scale, progress }: BenchOptions,
  round: number,
  metric: string,
  { steps, kind, concurrency }: Pick<Job, 'steps' | 'kind' | 'concurrency'>,
): Promise<Sample[]> {
  const samples: Sample[] = []
  for (const system of SYSTEMS) {
    const job: Omit<Job, 'url'> = {
      system,
      steps,
      kind,
      mode: 'measure',
      concurrency,
      warmUpMs: 5_000 * scale,
      durationMs: (kind === 'waiting' ? 5_000 : 2_000) * scale,
      count: 0,
    }
    const { answer, commits } = await measure(serverUrl, job)
    samples.push({ system, metric, unit: 'sagas/s', value: answer.perSecond })
    samples.push({ system, metric: `${metric}: p50`, unit: 'ms', value: answer.p50Ms })
    samples.push({ system, metric: `${metric}: commits`, unit: 'a saga', value: commits })
    progress(
      `round ${round}: ${metric}: ${system}: ${answer.perSecond.toFixed(0)}/s, p50 ${answer.p50Ms.toFixed(2)} ms, ${commits.toFixed(2)} commits a saga`,
    )
  }
  return samples
}

async function measure(
  serverUrl: string,
  job: Omit<Job, 'url'>,
): Promise<{ readonly answer: Answer; readonly commits: number }> {
  return withDatabase(serverUrl, async (url) => {
    const pool = openPool(url, 1)
    await pool.query('create table business (id text primary key, v text)')
    const before = await commitsOf(pool)
    const worker = start({ ...job, url })
    const answer = (await worker.answer) as Answer
    await worker.exited
    await new Promise((resolve) => setTimeout(resolve, 600)) // PostgreSQL updates its statistics with a delay
    const after = await commitsOf(pool)
    await pool.end()
    return { answer, commits: (after - before) / answer.done }
  })
}

async function commitsOf(pool: ReturnType<typeof openPool>): Promise<number> {
  const { rows } = await pool.query(
    'select xact_commit::int as n from pg_stat_database where datname = current_database()',
  )
  return rows[0].n
}

/**
 * Kills a worker and waits for its leases to expire. Returns the time that a new process needs to start and
 * finish all sagas.
 */
async function recover(serverUrl: string, system: Job['system']): Promise<number> {
  return withDatabase(serverUrl, async (url) => {
    const job: Job = {
      system,
      url,
      steps: 3,
      kind: 'trivial',
      mode: 'hang',
      concurrency: 1,
      warmUpMs: 0,
      durationMs: 0,
      count: 50,
    }
    const pool = openPool(url, 1)
    await pool.query('create table business (id text primary key, v text)')
    const first = start(job)
    await first.answer
    await new Promise((resolve) => setTimeout(resolve, 500)) // every saga is at its second step
    first.child.kill('SIGKILL')
    await first.exited
    if (system === 'holdfast') {
      for (;;) {
        const { rows } = await pool.query(
          'select count(*)::int as n from holdfast.holdfast_lease as l left join holdfast.holdfast_heartbeat as h on h.id = heartbeat ' +
            'and l.until_ms > 0 where greatest(l.until_ms, h.until_ms) > extract(epoch from clock_timestamp()) * 1000',
        )
        if (rows[0].n === 0) break
        await new Promise((resolve) => setTimeout(resolve, 20))
      }
    }
    const began = performance.now()
    const second = start({ ...job, mode: 'recover' })
    await second.answer
    const tookMs = performance.now() - began
    await second.exited
    await pool.end()
    return tookMs
  })
}

function start(job: Job): { child: ChildProcess; answer: Promise<unknown>; exited: Promise<void> } {
  const child = spawn(process.execPath, [WORKER, JSON.stringify(job)], {
    stdio: ['ignore', 'pipe', 'inherit'],
  })
  const exited = new Promise<void>((resolve) => child.once('exit', () => resolve()))
  const answer = new Promise<unknown>((resolve, reject) => {
    createInterface({ input: child.stdout as NodeJS.ReadableStream }).on('line', (line) => {
      if (line.startsWith('@')) resolve(JSON.parse(line.slice(1)))
    })
    child.once('error', reject)
    child.once('exit', (code) =>
      reject(new Error(`${job.system} exited with status ${code} before it reported a result`)),
    )
  })
  answer.catch(() => {})
  return { child, answer, exited }
}
