import { fork } from 'node:child_process'
import { once } from 'node:events'
import type { Bench, BenchOptions } from '../lib/bench.ts'
import { ADDED_MS, startProxy } from '../lib/proxy.ts'
import { atLeast, type Sample, toRows } from '../lib/report.ts'
import { openPool, withDatabase } from '../lib/server.ts'
import { cpuOfServer } from '../lib/server-cpu.ts'
import { CASES, type Case, COUNT_EFFECTS, TABLES } from './cases.ts'
import type { Turn, TurnResult } from './contender.ts'
import { LIBRARIES, type LibraryName } from './libraries.ts'
import { measureStartUp, START_UP, targetsOfStartUp } from './start-up.ts'
import { markdownTable, PLACES, type Place, ratioOf } from './table.ts'

const ALL_LIBRARIES = Object.keys(LIBRARIES) as LibraryName[]
/** Holdfast prepares its statements on these. The others only show what a versioned update costs without that. */
const PREPARING: readonly LibraryName[] = ['pg', 'Drizzle']
const librariesOf = (request: Case) => (request === 'versioned in tx' ? ALL_LIBRARIES : PREPARING)
const SYSTEMS = ALL_LIBRARIES.flatMap((library) => [
  ['holdfast', library] as const,
  ['by hand', library] as const,
])

/**
 * Node keeps compiling during the first 10,000 requests or so, however long they take. The distant turns come
 * afterwards, so they only have to open their connections and let PostgreSQL cache its plans.
 */
const WARM_UP_CALLS = { nearby: 12_000, distant: 400 }
const TURNS_PER_ROUND = 5
const TURN_MS = 300

/** The share of the hand-written code's rate that Holdfast must reach. */
const TARGETS: readonly (readonly [Case, Place, LibraryName, number])[] = [
  ['transaction', 'nearby', 'pg', 0.85],
  ['transfer', 'nearby', 'pg', 0.85],
  ['once', 'nearby', 'pg', 0.85],
  ['versioned', 'nearby', 'pg', 0.8],
  ['versioned in tx', 'nearby', 'pg', 0.75],
  ['versioned in tx', 'distant', 'pg', 1],
  ['versioned in tx', 'nearby', 'Drizzle', 0.75],
  ['versioned in tx', 'distant', 'Drizzle', 1],
  ['versioned in tx', 'nearby', 'pg, unprepared', 0.7],
  ['versioned in tx', 'nearby', 'Kysely', 0.55],
]

type Contender = Awaited<ReturnType<typeof startContender>>

/**
 * Measures what a single request costs, with a nearby database and behind the proxy of the benchmark `distance`. Each
 * system has its own process and database, and they take short turns, so that changes in the machine's speed affect
 * them equally.
 */
export const bench: Bench = {
  async run(options) {
    const requests = CASES.filter((name) => name.includes(options.only ?? ''))
    const samples = START_UP.includes(options.only ?? '') ? await measureStartUp(options) : []
    const startUpTargets = samples.length > 0 ? targetsOfStartUp(samples) : []
    if (requests.length === 0) return { bench: 'requests', rows: toRows(samples), targets: startUpTargets }
    samples.push(...(await withContenders(options.serverUrl, [], (all) => compare(all, requests, options))))
    const rows = toRows(samples)
    const measured = requests.flatMap((request) =>
      librariesOf(request).map((library) => [request, library] as const),
    )
    options.progress(`\n${markdownTable(rows, measured)}`)
    const targets = TARGETS.filter(([request]) => requests.includes(request)).map(
      ([request, place, library, bound]) =>
        atLeast(
          `${request}, ${place}, ${library}: rate / by hand`,
          ratioOf(rows, request, place, library),
          bound,
        ),
    )
    return { bench: 'requests', rows, targets: [...targets, ...startUpTargets] }
  },
}

async function compare(
  all: readonly Contender[],
  requests: readonly Case[],
  { rounds, scale, progress }: BenchOptions,
) {
  const samples: Sample[] = []
  for (const request of requests)
    for (const place of PLACES) {
      const contenders = all.filter(({ library }) => librariesOf(request).includes(library))
      const warmUp = { durationMs: 0, minCalls: WARM_UP_CALLS[place] * scale }
      for (const { measure } of contenders) await measure(request, place, warmUp)
      // A pool closes its idle connections while the other systems warm up, so discard one round too.
      await runRound(contenders, request, place, (TURN_MS / 3) * scale)
      for (let round = 0; round < rounds; round++)
        samples.push(...(await runRound(contenders, request, place, TURN_MS * scale)))
      progress(`${request}, ${place}: done`)
    }
  return samples
}

/** What one turn has used and done. `surplus` is the number of effects beyond one per call. */
interface Totals extends TurnResult {
  readonly serverUs: number
  readonly trips: number
  readonly surplus: number
}

async function runRound(
  contenders: readonly Contender[],
  request: Case,
  place: Place,
  durationMs: number,
): Promise<Sample[]> {
  const turns = new Map(contenders.map((contender) => [contender, [] as Totals[]]))
  for (let turn = 0; turn < TURNS_PER_ROUND; turn++)
    for (const [{ measure }, own] of turns)
      own.push(await measure(request, place, { durationMs, minCalls: 1 }))
  return [...turns].flatMap(([{ system }, own]) => samplesOf(system, `${request}, ${place}`, place, own))
}

function samplesOf(system: string, metric: string, place: Place, turns: readonly Totals[]): Sample[] {
  const sum = (read: (turn: Totals) => number) => turns.reduce((total, turn) => total + read(turn), 0)
  const calls = sum((turn) => turn.calls)
  const perCall = (name: string, unit: string, total: keyof Totals) => ({
    system,
    metric: `${metric}: ${name}`,
    unit,
    value: sum((turn) => turn[total]) / calls,
  })
  return [
    {
      system,
      metric,
      unit: 'per second',
      value: (1_000 * calls) / sum((turn) => turn.elapsedMs),
      lost: sum((turn) => Math.max(0, -turn.surplus)),
      duplicated: sum((turn) => Math.max(0, turn.surplus)),
    },
    perCall('CPU of Node', 'µs', 'cpuUs'),
    perCall('CPU of PostgreSQL', 'µs', 'serverUs'),
    ...(place === 'distant' ? [perCall('round trips', 'per unit', 'trips')] : []),
  ]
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
    place: Place,
    length: Pick<Turn, 'durationMs' | 'minCalls'>,
  ): Promise<Totals> {
    const before = { effects: await effects(), serverUs: serverCpuUs(), trips: proxy.requests() }
    child.send({ request, url: place === 'nearby' ? url : proxy.url, ...length } satisfies Turn)
    const [result] = (await once(child, 'message', { signal: exited.signal })) as [TurnResult]
    return {
      ...result,
      serverUs: serverCpuUs() - before.serverUs,
      trips: proxy.requests() - before.trips,
      surplus: (await effects()) - before.effects - result.calls,
    }
  }

  return {
    system,
    library,
    measure,
    async [Symbol.asyncDispose]() {
      child.kill('SIGKILL')
      await direct.end()
      proxy.close()
    },
  }
}
