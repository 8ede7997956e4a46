import { createRequire } from 'node:module'
import { resolve } from 'node:path'
import { pathToFileURL } from 'node:url'
import { holdfast } from 'holdfast/pg'
import { createTwoPhase } from 'holdfast/two-phase'
import type { BenchOptions } from '../lib/bench.ts'
import { MANY, sampleByTurns } from '../lib/clients.ts'
import { atLeast, type BenchTarget, pairedRatio, type Sample } from '../lib/report.ts'
import { openPool, withDatabase } from '../lib/server.ts'

const TEN = 'transfers, ten accounts per side'
const ONE = 'transfers, one account per side'
const ADD = 'update account set balance = balance + $1 where id = $2'

/** Another checkout, already built, whose ordered transfers take turns with those of this one. */
const BASELINE = process.env.HOLDFAST_BENCH_BASELINE

const current = { holdfast, createTwoPhase }

/**
 * Measures one round of transfers in both directions between two databases, with 16 clients. Ordered transfers
 * always change the same database first. Unordered transfers debit first, and so deadlock across the databases.
 */
export async function measureTransfers({
  serverUrl,
  scale,
  only = '',
  progress,
}: BenchOptions): Promise<Sample[]> {
  const samples: Sample[] = []
  for (const [metric, accounts] of Object.entries({ [TEN]: 10, [ONE]: 1 })) {
    if (!metric.includes(only)) continue
    const measure = async (own: Transfer, baseline?: Transfer): Promise<void> => {
      const variants = {
        ...(baseline && { 'baseline, ordered': () => baseline('ordered') }),
        'holdfast, ordered': () => own('ordered'),
        ...(metric === TEN && { 'holdfast, unordered': () => own('unordered') }),
      }
      const plan = { clients: MANY, turns: 4, durationMs: 12_000 * scale }
      samples.push(...(await sampleByTurns(variants, plan, { metric, unit: 'transactions/s' }, progress)))
    }
    await withBanks(serverUrl, current, accounts, async (own) => {
      if (!BASELINE) return measure(own)
      await withBanks(serverUrl, await load(BASELINE), accounts, (baseline) => measure(own, baseline))
    })
  }
  return samples
}

export function transferTargets(samples: readonly Sample[]): BenchTarget[] {
  const unordered = pairedRatio(samples, TEN, 'holdfast, unordered', 'holdfast, ordered')
  const targets = [atLeast('twoPhase.unorderedVsOrdered', unordered, 0.4)]
  if (!BASELINE) return targets
  const vsBaseline = (metric: string) =>
    pairedRatio(samples, metric, 'holdfast, ordered', 'baseline, ordered')
  return [
    ...targets,
    atLeast('twoPhase.orderedVsBaseline', vsBaseline(TEN), 0.9),
    atLeast('twoPhase.busyRowVsBaseline', vsBaseline(ONE), 0.9),
  ]
}

type Transfer = (order: 'ordered' | 'unordered') => Promise<void>

/** Creates two databases for `use`. Throws unless their totals match the completed transfers exactly. */
function withBanks(
  serverUrl: string,
  build: typeof current,
  accounts: number,
  use: (transfer: Transfer) => Promise<void>,
): Promise<void> {
  async function open(url: string) {
    const pool = openPool(url, MANY + 1)
    const hf = build.holdfast(pool)
    await hf.migrate()
    await pool.query('create table account (id integer primary key, balance integer not null)')
    await pool.query('insert into account select generate_series(1, $1::integer), 0', [accounts])
    return { pool, hf, total: 0 }
  }

  async function run(euUrl: string, usUrl: string): Promise<void> {
    const banks = { eu: await open(euUrl), us: await open(usUrl) }
    const both = build.createTwoPhase(banks.eu.hf, { eu: banks.eu.hf, us: banks.us.hf })
    const anyAccount = () => 1 + Math.floor(Math.random() * accounts)
    await use(async (order) => {
      const amount = Math.random() < 0.5 ? 1 : -1
      const changes = [
        { bank: 'eu' as const, id: anyAccount(), amount: -amount },
        { bank: 'us' as const, id: anyAccount(), amount },
      ]
      if (order === 'unordered') changes.sort((a, b) => a.amount - b.amount)
      await both.transaction(async (tx) => {
        for (const { bank, id, amount } of changes) await tx[bank].query(ADD, [amount, id])
      })
      for (const { bank, amount } of changes) banks[bank].total += amount
    })
    for (const { pool, hf, total } of Object.values(banks)) {
      const { rows } = await pool.query('select sum(balance)::integer as total from account')
      if (rows[0].total !== total) throw new Error(`the total is ${rows[0].total} instead of ${total}`)
      await hf.close()
      await pool.end()
    }
  }

  return withDatabase(serverUrl, (eu) => withDatabase(serverUrl, (us) => run(eu, us)))
}

async function load(checkout: string): Promise<typeof current> {
  const require = createRequire(resolve(checkout, 'package.json'))
  const entry = (name: string) => import(pathToFileURL(require.resolve(name)).href)
  return { ...(await entry('holdfast/pg')), ...(await entry('holdfast/two-phase')) }
}
