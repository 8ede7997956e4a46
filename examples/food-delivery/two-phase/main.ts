/** `npm start -- --flow two-phase`: orders update two databases while their coordinators are killed. */

import { randomBytes } from 'node:crypto'
import { TemporaryPostgres } from 'holdfast-devtools/internal/postgres'
import type { Io } from '../main.ts'
import { flowReport } from '../report/flow-report.ts'
import { totalAnomalies } from '../report/rows.ts'
import { wrap } from '../report/wrap.ts'
import { outOfTime } from '../run/out-of-time.ts'
import { openPgPool, type PgPool } from '../shared/database.ts'
import { openHoldfast } from '../shared/open-holdfast.ts'
import { chance } from '../shared/random.ts'
import { type Anomalies, audit, type Finding } from './audit.ts'
import type { CrashAt } from './coordinator.ts'
import { type Answered, Coordinators } from './coordinators.ts'
import { HELP, readTwoPhaseOptions, type TwoPhaseDemoOptions } from './options.ts'
import { paymentTables, planOrders, portionsOf, restaurantTables } from './orders.ts'
import type { Mode } from './place-order.ts'

const COORDINATORS = 2
const KILL_EVERY_MS = { none: undefined, default: 700, heavy: 350 } as const
/** The time limit for recovery. It is much longer than recovery normally takes. */
const SETTLE_MS = 20_000

/**
 * The failpoints at which a coordinator can crash, for each mode. Every successful order reaches the first
 * failpoint of its list.
 */
const FAILPOINTS: Readonly<Record<Mode, readonly string[]>> = {
  naive: ['demo.between', 'demo.refunding'],
  holdfast: [
    'two-phase.worked',
    'two-phase.preparing',
    'two-phase.prepared',
    'two-phase.deciding',
    'store.commit.before',
    'store.commit.after',
    'two-phase.decided',
    'two-phase.committing',
    'two-phase.committed',
  ],
  'without-decision': ['demo.between-commits'],
}

const ROWS: readonly (readonly [keyof Anomalies, string])[] = [
  ['halfDone', 'orders half done'],
  ['promisedAndGone', 'orders confirmed but missing'],
  ['moneyCreatedOrLost', 'money created or lost'],
  ['stockMiscounted', 'stock miscounted'],
  ['twice', 'charged or cooked twice'],
  ['leftPrepared', 'transactions still prepared'],
]

interface Result extends Answered {
  readonly mode: Mode
  readonly orders: number
  readonly both: number
  readonly anomalies: Anomalies
  readonly findings: readonly Finding[]
  readonly ordersPerSecond: number
}

export async function main(argv: readonly string[], io: Io, signal: AbortSignal): Promise<number> {
  const options = readTwoPhaseOptions(argv)
  if (options.help) {
    io.out(HELP)
    return 0
  }
  const { faults, json, orders, seed, only, without } = options
  const server =
    options.postgresUrl === undefined
      ? await TemporaryPostgres.start({ settings: { max_prepared_transactions: '100' } })
      : { url: options.postgresUrl, stop: async () => {} }
  try {
    if (!json && server instanceof TemporaryPostgres) io.out(wrap(`Started ${server.description}`))
    if (!json)
      io.out(
        wrap(
          `Placing ${orders} orders with two coordinators and two PostgreSQL databases (faults: ${faults}, seed: ${seed}).`,
        ),
      )
    const modes: Mode[] = []
    if (only !== 'holdfast') modes.push('naive')
    if (only !== 'naive') modes.push(without === undefined ? 'holdfast' : 'without-decision')
    const results: Result[] = []
    for (const mode of modes) results.push(await run(mode, server.url, options, signal))
    const ok = isExpectedResult(results, faults !== 'none')
    if (json) io.out(`${JSON.stringify({ flow: 'two-phase', runs: results.map(toJson), ok })}\n`)
    else
      io.out(
        flowReport(results, {
          anomalies: ROWS,
          figures: FIGURES,
          ok,
          colour: io.colour,
          verbose: options.verbose,
          readNext: 'two-phase/place-order.ts',
        }),
      )
    return ok ? 0 : 1
  } finally {
    await server.stop()
  }
}

async function run(
  mode: Mode,
  serverUrl: string,
  { orders, seed, faults }: TwoPhaseDemoOptions,
  signal: AbortSignal,
): Promise<Result> {
  const databases = await createDatabases(serverUrl)
  try {
    const { payment, restaurant } = databases
    await fill(payment, paymentTables())
    await fill(restaurant, restaurantTables(portionsOf(orders)))
    if (mode === 'holdfast')
      for (const { url } of [payment, restaurant])
        await (await openHoldfast({ kind: 'postgres', url })).close()
    const intervalMs = KILL_EVERY_MS[faults]
    const coordinators = new Coordinators(COORDINATORS, planOrders(orders, seed), (index, incarnation) => ({
      mode,
      paymentUrl: payment.url,
      restaurantUrl: restaurant.url,
      crashAt:
        intervalMs === undefined ? undefined : chooseFailpoint({ mode, orders, seed, index, incarnation }),
    }))
    const startMs = performance.now()
    let kills = 0
    const killer =
      intervalMs === undefined
        ? undefined
        : setInterval(() => {
            kills += 1
            if (chance(seed, 'kill', kills) < 0.6)
              coordinators.kill(Math.floor(chance(seed, 'whom', kills) * COORDINATORS), hasForcedCrash)
          }, intervalMs)
    const interrupted = new Promise<never>((_, reject) => {
      signal.addEventListener('abort', () => reject(signal.reason), { once: true })
    })
    interrupted.catch(() => {})
    try {
      await Promise.race([coordinators.done, interrupted])
      const seconds = (performance.now() - startMs) / 1_000
      clearInterval(killer)
      if (!(await settled([payment.pool, restaurant.pool])) && mode === 'holdfast')
        throw outOfTime('prepared transactions were waiting for recovery')
      await coordinators.stop()
      const found = await audit(payment.pool, restaurant.pool, coordinators.answered.placed)
      return { mode, orders, ...coordinators.answered, ...found, ordersPerSecond: orders / seconds }
    } finally {
      clearInterval(killer)
      await coordinators.stop()
    }
  } finally {
    await databases.remove()
  }
}

/**
 * Returns true for the first coordinator before its first restart. That process always crashes at a
 * failpoint, so that even a short run has a crash.
 */
const hasForcedCrash = (index: number, incarnation: number): boolean => index === 0 && incarnation === 1

const ORDERS_BEFORE_MAX = 40

/**
 * Uses the seed to choose the failpoint at which a process crashes, and how often the process must reach it
 * first. About 20 % of the processes get no failpoint. A process that must crash gets the first failpoint and
 * a low count, so that the crash happens in every run.
 */
function chooseFailpoint(options: {
  mode: Mode
  orders: number
  seed: number
  index: number
  incarnation: number
}): CrashAt | undefined {
  const { mode, orders, seed, index, incarnation } = options
  const hit = chance(seed, 'hit', index, incarnation)
  const failpoints = FAILPOINTS[mode]
  if (hasForcedCrash(index, incarnation)) {
    const most = Math.min(ORDERS_BEFORE_MAX, orders / COORDINATORS / 8)
    return { failpoint: failpoints[0] as string, skip: Math.floor(hit * most) }
  }
  if (chance(seed, 'lives', index, incarnation) < 0.2) return undefined
  const failpoint = failpoints[Math.floor(chance(seed, 'place', index, incarnation) * failpoints.length)]
  return { failpoint: failpoint as string, skip: 2 + Math.floor(hit * ORDERS_BEFORE_MAX) }
}

interface Database {
  readonly url: string
  readonly pool: PgPool
}

async function createDatabases(serverUrl: string) {
  const run = `holdfast_demo_${randomBytes(4).toString('hex')}`
  const admin = await openPgPool(serverUrl, 1)
  const open = async (name: string): Promise<Database> => {
    await admin.query(`create database ${run}_${name}`)
    const url = new URL(serverUrl)
    url.pathname = `/${run}_${name}`
    return { url: url.href, pool: await openPgPool(url.href, 4) }
  }
  const [payment, restaurant] = [await open('payment'), await open('restaurant')]
  return {
    payment,
    restaurant,
    async remove() {
      for (const { pool } of [payment, restaurant]) {
        const { rows } = await pool.query(
          'select gid from pg_prepared_xacts where database = current_database()',
        )
        for (const { gid } of rows as { gid: string }[])
          await pool.query(`rollback prepared '${gid}'`).catch(() => {})
        await pool.end()
      }
      for (const name of ['payment', 'restaurant'])
        await admin.query(`drop database ${run}_${name} with (force)`)
      await admin.end()
    },
  }
}

async function fill({ pool }: Database, statements: readonly string[]): Promise<void> {
  await pool.query(statements.join(';\n'))
}

/** Waits up to `SETTLE_MS` for recovery to resolve all prepared transactions. Returns whether it has. */
async function settled(pools: readonly PgPool[]): Promise<boolean> {
  const untilMs = performance.now() + SETTLE_MS
  for (;;) {
    const left = await Promise.all(
      pools.map(async (pool) => {
        const { rows } = await pool.query(
          'select 1 from pg_prepared_xacts where database = current_database()',
        )
        return rows.length
      }),
    )
    if (left.every((n) => n === 0)) return true
    if (performance.now() > untilMs) return false
    await new Promise((resolve) => setTimeout(resolve, 100))
  }
}

/**
 * Returns true if the Holdfast run has no anomalies. If both versions ran with injected faults, the naive run
 * must also have at least one anomaly.
 */
function isExpectedResult(results: readonly Result[], faults: boolean): boolean {
  return results.every(({ mode, anomalies }) =>
    mode === 'naive'
      ? !faults || results.length === 1 || totalAnomalies(anomalies) > 0
      : totalAnomalies(anomalies) === 0,
  )
}

function toJson({ placed, findings, ...result }: Result): object {
  return { ...result, placed: placed.length, findings: findings.slice(0, 20) }
}

const FIGURES: readonly (readonly [string, (result: Result) => number | string])[] = [
  ['orders placed', (r) => r.placed.length],
  ['orders refused', (r) => r.refused],
  ['orders failed', (r) => r.failed],
  ['orders interrupted by a kill', (r) => r.unanswered],
  ['orders in both databases', (r) => r.both],
  ['coordinators killed', (r) => r.kills],
  ['orders per second', (r) => r.ordersPerSecond.toFixed(0)],
]
