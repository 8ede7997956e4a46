import { fork } from 'node:child_process'
import { once } from 'node:events'
import type { Bench, BenchOptions } from '../lib/bench.ts'
import { ADDED_MS, startProxy } from '../lib/proxy.ts'
import { type Sample, toRows } from '../lib/report.ts'
import { openPool, withDatabase } from '../lib/server.ts'
import { cpuOfServer } from '../lib/server-cpu.ts'
import { CASES, type Case, COUNT_EFFECTS, TABLES } from './cases.ts'
import type { Turn, TurnResult } from './contender.ts'

const SYSTEMS = [
  ['holdfast', 'pg'],
  ['by hand', 'pg'],
  ['holdfast', 'Drizzle'],
  ['by hand', 'Drizzle'],
] as const
const PLACES = ['nearby', 'distant'] as const
const TURN_MS = 1_500

type Contender = Awaited<ReturnType<typeof startContender>>

/**
 * Measures what a single request costs, with a nearby database and behind the proxy of the benchmark `distance`. Each
 * system has its own process and database, and they take short turns, so that changes in the machine's speed affect
 * them equally.
 */
export const bench: Bench = {
  async run(options) {
    const samples = await withContenders(options.serverUrl, [], (contenders) => compare(contenders, options))
    return { bench: 'requests', rows: toRows(samples), targets: [] }
  },
}

async function compare(
  contenders: readonly Contender[],
  { rounds, scale, only = '', progress }: BenchOptions,
) {
  const samples: Sample[] = []
  for (const request of CASES.filter((name) => name.includes(only)))
    for (const place of PLACES) {
      for (const { measure } of contenders) await measure(request, place, TURN_MS * scale) // to warm up
      for (let round = 0; round < rounds; round++)
        for (const { measure } of contenders)
          samples.push(...(await measure(request, place, TURN_MS * scale)))
      progress(`${request}, ${place}: done`)
    }
  return samples
}

/** Starts the systems that are not among `started` yet, and then calls `use` with all of them. */
function withContenders<T>(
  serverUrl: string,
  started: readonly Contender[],
  use: (contenders: readonly Contender[]) => Promise<T>,
): Promise<T> {
  const next = SYSTEMS[started.length]
  if (next === undefined) return use(started)
  return withDatabase(serverUrl, async (url) => {
    await using contender = await startContender(url, next)
    return await withContenders(serverUrl, [...started, contender], use)
  })
}

async function startContender(url: string, [code, library]: (typeof SYSTEMS)[number]) {
  const system = `${code} (${library})`
  const direct = openPool(url, 1)
  await direct.query(TABLES)
  const serverCpuUs = await cpuOfServer(direct)
  const effects = async () => Number((await direct.query(COUNT_EFFECTS)).rows[0].effects)
  const proxy = await startProxy(url, ADDED_MS)
  const child = fork(new URL('./contender.ts', import.meta.url), [code, library])
  const exited = new AbortController()
  child.once('exit', () => exited.abort(new Error(`${system} has crashed`)))

  async function measure(
    request: Case,
    place: (typeof PLACES)[number],
    durationMs: number,
  ): Promise<Sample[]> {
    const before = { effects: await effects(), serverUs: serverCpuUs(), trips: proxy.requests() }
    child.send({ request, url: place === 'nearby' ? url : proxy.url, durationMs } satisfies Turn)
    const [{ calls, rate, cpuUs }] = (await once(child, 'message', { signal: exited.signal })) as [TurnResult]
    const serverUs = serverCpuUs() - before.serverUs
    const surplus = (await effects()) - before.effects - calls
    const audit = { lost: Math.max(0, -surplus), duplicated: Math.max(0, surplus) }
    const metric = `${request}, ${place}`
    const perCall = (name: string, unit: string, total: number) => ({
      system,
      metric: `${metric}: ${name}`,
      unit,
      value: total / calls,
    })
    return [
      { system, metric, unit: 'per second', value: rate, ...audit },
      perCall('CPU of Node', 'µs', cpuUs),
      perCall('CPU of PostgreSQL', 'µs', serverUs),
      ...(place === 'distant' ? [perCall('round trips', 'per unit', proxy.requests() - before.trips)] : []),
    ]
  }

  return {
    measure,
    async [Symbol.asyncDispose]() {
      child.kill('SIGKILL')
      await direct.end()
      proxy.close()
    },
  }
}
