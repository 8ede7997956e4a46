import { fork } from 'node:child_process'
import { once } from 'node:events'
import { setTimeout as sleep } from 'node:timers/promises'
import { install } from '../../test/integrations/libraries/install.ts'
import type { Bench, BenchOptions } from '../lib/bench.ts'
import { ADDED_MS, startProxy } from '../lib/proxy.ts'
import { type Sample, toRows } from '../lib/report.ts'
import { openPool, withDatabase } from '../lib/server.ts'
import { CASES, TABLES } from './cases.ts'

const WARM_UP_MS = 1_500
const WINDOW_MS = 3_000
const DEADLINE_MS = 120_000

/**
 * Measures throughput and round trips with a database that is 5 ms away. Each system runs in its own process, behind
 * a proxy that delays and counts its requests. Each unit of work inserts one row, and this process counts those rows
 * during a fixed window. It stops the work afterwards, so it detects duplicates, but not losses.
 */
export const bench: Bench = {
  async run(options) {
    install('newest')
    const samples: Sample[] = []
    const cases = Object.entries(CASES).filter(([metric]) => metric.includes(options.only ?? ''))
    for (const [metric, systems] of cases)
      for (let round = 0; round < options.rounds; round++)
        for (const system of Object.keys(systems))
          samples.push(
            ...(await withDatabase(options.serverUrl, (other) => measure(options, metric, system, other))),
          )
    return { bench: 'distance', rows: toRows(samples), targets: [] }
  },
}

function measure(
  { serverUrl, scale, progress }: BenchOptions,
  metric: string,
  system: string,
  otherUrl: string,
): Promise<Sample[]> {
  return withDatabase(serverUrl, async (url) => {
    const direct = openPool(url, 1)
    await direct.query(TABLES)
    const proxy = await startProxy(url, ADDED_MS)
    const other = Object.assign(new URL(otherUrl), { host: new URL(proxy.url).host })
    const child = fork(new URL('./contender.ts', import.meta.url), [
      metric,
      system,
      proxy.url,
      other.href,
      String(scale),
    ])
    const exited = once(child, 'exit')
    const reply = () => once(child, 'message', { signal: AbortSignal.timeout(DEADLINE_MS) })

    async function count() {
      if (child.exitCode !== null) throw new Error(`${metric}: ${system} has crashed`)
      const { rows } = await direct.query(
        'select count(*)::int as total, count(distinct n)::int as units from effect',
      )
      const { total, units } = rows[0]
      return { units, duplicated: total - units, requests: proxy.requests(), atMs: performance.now() }
    }

    try {
      await reply()
      // Statistics of empty tables would mislead the planner once the work has filled them.
      const filled = await direct.query(
        'select relid::regclass::text as name from pg_stat_user_tables where pg_relation_size(relid) > 0',
      )
      for (const { name } of filled.rows) await direct.query(`vacuum analyze ${name}`)
      child.send('begin')
      await reply()
      await sleep(WARM_UP_MS * scale)
      const first = await count()
      await sleep(WINDOW_MS * scale)
      const { units, requests, atMs, duplicated } = await count()
      const perSecond = ((units - first.units) * 1_000) / (atMs - first.atMs)
      const trips = (requests - first.requests) / Math.max(1, units - first.units)
      progress(`${metric}: ${system}: ${perSecond.toFixed(0)}/s, ${trips.toFixed(1)} round trips each`)
      return [
        { system, metric, unit: 'per second', value: perSecond, duplicated },
        { system, metric: `${metric}: round trips`, unit: 'per unit', value: trips },
      ]
    } finally {
      child.kill('SIGKILL')
      await Promise.all([exited, direct.end()])
      proxy.close()
    }
  })
}
