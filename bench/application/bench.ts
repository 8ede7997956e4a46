import { readFileSync } from 'node:fs'
import { setTimeout as sleep } from 'node:timers/promises'
import { setFlagsFromString } from 'node:v8'
import { runInNewContext } from 'node:vm'
import pg from 'pg'
import type { Bench, BenchOptions } from '../lib/bench.ts'
import { perSecond } from '../lib/clients.ts'
import { atLeast, atMost, type BenchResult, quantile, type Sample, toRows } from '../lib/report.ts'
import { openPool, withDatabase } from '../lib/server.ts'
import { EFFECTS, openShop } from './shop.ts'

const CONNECTIONS = 10
const ORDERS_PER_SECOND = 10
const STEADY = { periods: 6, periodMs: 10_000 }
const FULL_SPEED = { periods: 4, periodMs: 15_000, clients: 32 }
const DRAIN_TIMEOUT_MS = 120_000

setFlagsFromString('--expose-gc')
const collectGarbage: () => void = runInNewContext('gc')

/**
 * Runs a whole application on ten connections: first at a steady rate, and then as fast as it can. Reports its
 * latency and memory after each period, so there is only one round. `--scale 30` keeps the steady rate for 30
 * minutes. The server must run on this machine, because its memory is read from /proc.
 */
export const bench: Bench = {
  run: (options) =>
    withDatabase(options.serverUrl, async (url) => {
      // Idle connections stay open, because closing one would free its memory and hide any growth.
      const settings = { max: CONNECTIONS, idleTimeoutMillis: 0 }
      const pool = new pg.Pool({ connectionString: url, ...settings })
      const observer = openPool(url, 1)
      const shop = await openShop(pool)
      try {
        return await measure({ shop, pool, observer }, options)
      } finally {
        await shop.close()
        await Promise.all([pool.end(), observer.end()])
      }
    }),
}

interface Setup {
  readonly shop: Awaited<ReturnType<typeof openShop>>
  readonly pool: pg.Pool
  /** A connection that does not belong to the application. */
  readonly observer: pg.Pool
}

async function measure({ shop, pool, observer }: Setup, options: BenchOptions): Promise<BenchResult> {
  const { scale, progress } = options
  const samples: Sample[] = []
  const statements = new Set<string>()
  let orders = 0

  async function period(phase: string, load: (order: () => Promise<void>) => Promise<number>): Promise<void> {
    const [requestMs, sagaMs]: [number[], number[]] = [[], []]
    const rate = await load(async () => {
      const beganMs = performance.now()
      const saga = await shop.placeOrder(++orders)
      requestMs.push(performance.now() - beganMs)
      await saga.result()
      sagaMs.push(performance.now() - beganMs)
    })
    // This sees one connection per period, so it may miss a rare statement.
    const prepared = await pool.query('select name from pg_prepared_statements')
    for (const { name } of prepared.rows) statements.add(name)
    collectGarbage()
    const { heapUsed, rss } = process.memoryUsage()
    const figures = [
      ['orders', rate, 'per second'],
      ['request p50', quantile(requestMs, 0.5), 'ms'],
      ['request p99', quantile(requestMs, 0.99), 'ms'],
      ['saga p50', quantile(sagaMs, 0.5), 'ms'],
      ['saga p99', quantile(sagaMs, 0.99), 'ms'],
      ['Node heap', heapUsed / 1e6, 'MB'],
      ['Node resident', rss / 1e6, 'MB'],
      ['server', await serverMb(observer), 'MB'],
      ['prepared', statements.size, 'statements'],
    ] as const
    for (const [name, value, unit] of figures)
      samples.push({ system: 'holdfast', metric: `${phase}: ${name}`, unit, value })
    progress(`${phase}: ${figures.map(([name, value]) => `${name} ${value.toFixed(0)}`).join(', ')}`)
  }

  for (let i = 0; i < STEADY.periods; i++)
    await period('steady', (order) => atSteadyRate(STEADY.periodMs * scale, order))
  const fullSpeedMs = FULL_SPEED.periodMs * Math.min(1, scale)
  for (let i = 0; i < FULL_SPEED.periods; i++)
    await period('full speed', (order) => perSecond(FULL_SPEED.clients, fullSpeedMs, order))

  const { ticks, ...effects } = await audit(observer, orders * EFFECTS.length)
  samples.push({ system: 'holdfast', metric: 'effects', unit: 'rows', ...effects })
  const peakMb = Math.max(
    ...samples.filter(({ metric }) => metric.endsWith('server')).map(({ value }) => value),
  )
  return {
    bench: 'application',
    rows: toRows(samples),
    targets: [
      atMost("MB of the server's memory", peakMb, 350),
      atMost('lost or duplicated effects', effects.lost + effects.duplicated, 0),
      atLeast('runs of the schedule', ticks, 1),
    ],
  }
}

/** Places orders on time, even if earlier ones are unfinished. Returns the finished orders per second. */
async function atSteadyRate(durationMs: number, order: () => Promise<void>): Promise<number> {
  const beganMs = performance.now()
  const placed: Promise<void>[] = []
  for (let dueMs = 0; dueMs < durationMs; dueMs += 1_000 / ORDERS_PER_SECOND) {
    await sleep(Math.max(0, beganMs + dueMs - performance.now()))
    placed.push(order())
  }
  await Promise.all(placed)
  return (placed.length * 1_000) / (performance.now() - beganMs)
}

/** Returns the private memory of the server's processes for the application's connections. */
async function serverMb(observer: pg.Pool): Promise<number> {
  const { rows } = await observer.query(`
    select pid
    from pg_stat_activity
    where datname = current_database()
      and backend_type = 'client backend'
      and pid <> pg_backend_pid()`)
  const kibOf = (pid: number) =>
    Number(/RssAnon:\s*(\d+)/.exec(readFileSync(`/proc/${pid}/status`, 'utf8'))?.[1])
  return rows.reduce((sum, { pid }) => sum + (kibOf(pid) * 1_024) / 1e6, 0)
}

/** Waits for the remaining events and jobs, and counts the effects. */
async function audit(observer: pg.Pool, expected: number) {
  const deadlineMs = performance.now() + DRAIN_TIMEOUT_MS
  for (;;) {
    const { rows } = await observer.query(`
      select
        count(*)::int as total,
        count(distinct (order_no, name))::int as value,
        (select count(*)::int from tick) as ticks
      from effect`)
    const { total, value, ticks } = rows[0] as Record<'total' | 'value' | 'ticks', number>
    if (value === expected || performance.now() > deadlineMs)
      return { value, lost: expected - value, duplicated: total - value, ticks }
    await sleep(500)
  }
}
