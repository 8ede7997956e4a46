import type { Bench } from '../lib/bench.ts'
import { startProxy } from '../lib/proxy.ts'
import { median, type Sample, toRows } from '../lib/report.ts'
import { withDatabase } from '../lib/server.ts'
import { drains } from './drains.ts'
import { largePayloads } from './large-payloads.ts'
import { manyEvents } from './many-events.ts'
import type { Path, Result } from './path.ts'
import { python } from './python.ts'

const PATHS: Readonly<Record<string, Path>> = {
  drains,
  'many-events': manyEvents,
  python,
  'large-payloads': largePayloads,
}

/**
 * Measures calls that the other benchmarks leave out, although tests, serverless functions and imports depend on them.
 * Most results are counts of round trips, which hardly depend on the machine.
 */
export const bench: Bench = {
  async run({ serverUrl, rounds, only = '', progress }) {
    const results: Result[] = []
    for (const [name, path] of Object.entries(PATHS).filter(([name]) => name.includes(only)))
      for (let round = 0; round < rounds; round++) {
        progress(`${name}: round ${round + 1}`)
        results.push(...(await withDatabase(serverUrl, (url) => measure(path, url))))
      }
    const nameOf = ({ metric, system }: Sample) => `${metric}: ${system}`
    const targets = [...new Map(results.map((one) => [nameOf(one), one]))].map(([name, { max, unit }]) => {
      const value = median(results.filter((one) => nameOf(one) === name).map((one) => one.value))
      return { name, value: Math.round(value * 10) / 10, target: `at most ${max} ${unit}`, met: value <= max }
    })
    return { bench: 'paths', rows: toRows(results), targets }
  },
}

async function measure(path: Path, directUrl: string): Promise<Result[]> {
  const proxy = await startProxy(directUrl, 0)
  async function tripsOf(work: () => PromiseLike<unknown>): Promise<number> {
    const before = proxy.roundTrips()
    await work()
    return proxy.roundTrips() - before
  }
  try {
    return await path({ url: proxy.url, directUrl, tripsOf })
  } finally {
    proxy.close()
  }
}
