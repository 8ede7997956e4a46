import { setTimeout as sleep } from 'node:timers/promises'
import { holdfast } from 'holdfast/pg'
import type pg from 'pg'
import type { Bench } from '../lib/bench.ts'
import { atLeast, atMost, pairedRatio, type Sample, toRows } from '../lib/report.ts'
import { openPool, withDatabase } from '../lib/server.ts'

/** Holdfast's pool has one more connection, which it reserves for urgent statements. */
const CONNECTIONS = 9
const WORK_MS = 100
const CAPACITY_PER_SECOND = (CONNECTIONS * 1_000) / WORK_MS
/** Replaces the default of 30 s, so that a round takes less than a minute. */
const TIMEOUT_MS = 2_000
const ATTEMPTS = 3
const INSERT = `insert into orders select $1::integer from pg_sleep(${WORK_MS / 1_000})`

/** `load` is the rate of new orders, as a multiple of the capacity. */
const PHASES = [
  { name: 'before', seconds: 5, load: 0.7 },
  { name: 'rush', seconds: 12, load: 2 },
  { name: 'after', seconds: 23, load: 0.7 },
] as const
/** The rush is measured without its first seconds, in which the queue is still too short for timeouts. */
const FILL_SECONDS = 4
/** A system has recovered if no attempt fails in this many seconds at the end. */
const CALM_SECONDS = 4

interface System {
  readonly pool: pg.Pool
  placeOrder(id: number): Promise<unknown>
  close?(): Promise<void>
}

const SYSTEMS: Readonly<Record<string, (url: string) => Promise<System>>> = {
  async holdfast(url) {
    const pool = openPool(url, CONNECTIONS + 1)
    const hf = holdfast(pool)
    await hf.migrate()
    return {
      pool,
      placeOrder: (id) =>
        hf.once(
          { scope: 'shop', idempotencyKey: `order-${id}` },
          async (tx) => void (await tx.query(INSERT, [id])),
          {
            timeoutMs: TIMEOUT_MS,
          },
        ),
      close: () => hf.close(),
    }
  },
  async pg(url) {
    const pool = openPool(url, CONNECTIONS)
    pool.options.connectionTimeoutMillis = TIMEOUT_MS
    async function placeOrder(id: number): Promise<void> {
      const client = await pool.connect()
      try {
        await client.query('begin')
        await client.query(INSERT, [id])
        await client.query('commit')
      } finally {
        client.release()
      }
    }
    return { pool, placeOrder }
  },
}

/**
 * Counts the commits of each second before, during and after a rush of clients that retry. `pg_sleep` sets the
 * capacity, so the machine is mostly idle, and both systems can run at the same time.
 */
export const bench: Bench = {
  async run({ serverUrl, rounds, scale, progress }) {
    const samples: Sample[] = []
    for (let round = 1; round <= rounds; round++) {
      progress(`round ${round}`)
      const runs = Object.entries(SYSTEMS).map(([name, open]) =>
        withDatabase(serverUrl, async (url) => measure(name, await open(url), 1_000 * scale)),
      )
      samples.push(...(await Promise.all(runs)).flat())
    }
    const late = samples.filter(({ system, metric }) => system === 'holdfast' && metric === 'late failures')
    return {
      bench: 'overload',
      rows: toRows(samples),
      targets: [
        atLeast('overload.vsPg', pairedRatio(samples, 'rush', 'holdfast', 'pg'), 0.9),
        atMost('overload.lateFailures', Math.max(...late.map(({ value }) => value)), 0),
      ],
    }
  },
}

async function measure(name: string, system: System, secondMs: number): Promise<Sample[]> {
  await system.pool.query('create table orders (id integer)')
  const { commits, failures, confirmed } = await sendOrders(system, secondMs)
  const { rows } = await system.pool.query<{ id: number }>('select id from orders')
  await system.close?.()
  await system.pool.end()

  const stored = new Set(rows.map(({ id }) => id))
  const seconds = PHASES.flatMap((phase) => Array.from({ length: phase.seconds }, () => phase.name))
  const rates = seconds.map((_, second) => ((commits[second] ?? 0) * 1_000) / secondMs)
  const rush = rates.filter((_, second) => seconds[second] === 'rush').slice(FILL_SECONDS)
  const rate = { system: name, unit: 'commits/s' }
  return [
    ...rates.map((value, second) => ({ ...rate, metric: `second ${second}, ${seconds[second]}`, value })),
    {
      ...rate,
      metric: 'rush',
      value: sum(rush) / rush.length,
      lost: confirmed.filter((id) => !stored.has(id)).length,
      duplicated: rows.length - stored.size,
    },
    {
      system: name,
      metric: 'late failures',
      unit: 'attempts',
      value: sum(failures.slice(seconds.length - CALM_SECONDS)),
    },
  ]
}

/** Starts each order on time, without waiting for earlier ones. Counts commits and failed attempts for each second. */
async function sendOrders({ placeOrder }: System, secondMs: number) {
  const seen = { commits: [] as number[], failures: [] as number[], confirmed: [] as number[] }
  const startMs = performance.now()
  const count = (counts: number[]): void => {
    const second = Math.floor((performance.now() - startMs) / secondMs)
    counts[second] = (counts[second] ?? 0) + 1
  }
  async function client(id: number): Promise<void> {
    for (let attempt = 1; attempt <= ATTEMPTS; attempt++) {
      try {
        await placeOrder(id)
        seen.confirmed.push(id)
        return count(seen.commits)
      } catch {
        count(seen.failures)
      }
    }
  }
  const clients: Promise<void>[] = []
  let dueMs = startMs
  for (const { seconds, load } of PHASES) {
    for (
      const endMs = dueMs + seconds * secondMs;
      dueMs < endMs;
      dueMs += 1_000 / CAPACITY_PER_SECOND / load
    ) {
      if (dueMs > performance.now()) await sleep(dueMs - performance.now())
      clients.push(client(clients.length))
    }
  }
  await Promise.all(clients)
  return seen
}

function sum(values: readonly number[]): number {
  return values.reduce((a, b) => a + b, 0)
}
