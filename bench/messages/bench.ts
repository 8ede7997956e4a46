/**
 * Compares the whole path of a message, from the business transaction to the handler's row. CPU time is that
 * of Node and PostgreSQL together. Each contender has its own process and database. They take turns in each
 * round, so that noise affects all alike.
 */
import { fork } from 'node:child_process'
import { once } from 'node:events'
import { setTimeout as sleep } from 'node:timers/promises'
import { install } from '../../test/integrations/libraries/install.ts'
import type { Bench, BenchOptions } from '../lib/bench.ts'
import { atLeast, atMost, median, pairedRatio, type Sample, toRows } from '../lib/report.ts'
import { openPool, withDatabase } from '../lib/server.ts'
import type { Phase } from './contender.ts'
import { type SystemName, TABLES } from './systems.ts'

const PEERS: SystemName[] = ['graphile-worker', 'pg-boss (notify)', 'pg-boss (ordered)']
const VARIANTS: SystemName[] = ['holdfast (retention running)', 'holdfast (Drizzle)', 'holdfast (Prisma)']
/** Both keep the order of a key, and commit up to 100 messages together with one INSERT. */
const PER_BATCH = [
  'holdfast (one statement per batch)',
  'pg-boss (ordered, one statement per batch)',
] as const
const PER_BATCH_METRIC = 'one statement per batch'
const UNITS = {
  cpu: 'µs',
  nodeCpu: 'µs',
  serverCpu: 'µs',
  perSecond: '1/s',
  roundTrips: 'trips',
  walBytes: 'bytes',
}

export const bench: Bench = {
  async run(options) {
    const samples: Sample[] = []
    const wants = (metric: string) => metric.includes(options.only ?? '')
    const phases = (['live', 'drain'] as const).filter(wants)
    if (phases.length > 0)
      await measureCost(options, ['holdfast', 'holdfast (batches)', ...PEERS, 'bare SQL'], phases, samples)
    for (const keys of [10, 1_000])
      if (wants(`drain of ${keys} keys`)) await measureKeys(options, keys, samples)
    if (wants(PER_BATCH_METRIC)) await measureBatches(options, samples)
    if (options.only === 'baseline') {
      if (!process.env.HOLDFAST_BENCH_BASELINE)
        throw new Error('set HOLDFAST_BENCH_BASELINE to the absolute path of a built checkout')
      await measureCost(options, ['holdfast', 'holdfast (baseline)'], ['live', 'drain'], samples)
    }
    if (wants('variants')) {
      install('newest')
      await measureCost({ ...options, rounds: 1 }, VARIANTS, ['live'], samples)
    }
    if (wants('idle latency')) await measureQuiet(options, ['holdfast', ...PEERS.slice(0, 2)], samples)

    const own = (metric: string, system = 'holdfast') =>
      median(samples.filter((s) => s.system === system && s.metric === metric).map((s) => s.value))
    const versus = (metric: string, peers: string | readonly string[], system = 'holdfast') =>
      pairedRatio(samples, metric, system, peers, 'lowest')
    const targets = [
      atMost('messages.live.roundTrips', own('live roundTrips'), 4.3),
      atMost('messages.live.walBytes', own('live walBytes'), 1_500),
      atMost('messages.live.roundTripsDrizzle', own('live roundTrips', 'holdfast (Drizzle)'), 5.1),
      atMost('messages.live.roundTripsPrisma', own('live roundTrips', 'holdfast (Prisma)'), 9),
      atMost('messages.drainBatches.cpuVsBestPeer', versus('drain cpu', PEERS, 'holdfast (batches)'), 1),
      atLeast(
        'messages.oneStatementPerBatch.vsPgBoss',
        pairedRatio(samples, PER_BATCH_METRIC, ...PER_BATCH),
        2,
      ),
      atMost('messages.live.cpuVsBaseline', versus('live cpu', 'holdfast (baseline)'), 1.05),
      atMost('messages.drain.cpuVsBaseline', versus('drain cpu', 'holdfast (baseline)'), 1.05),
      atMost('messages.latencyP50.vsBestPeer', versus('latency p50', PEERS), 1.3),
      atMost('messages.idle.roundTripsPerSecond', own('idle roundTrips'), 3.5),
    ]
    return {
      bench: 'messages',
      rows: toRows(samples),
      targets: targets.filter(({ value }) => value > 0),
    }
  },
}

async function measureCost(
  options: BenchOptions,
  names: SystemName[],
  phases: ('live' | 'drain')[],
  samples: Sample[],
) {
  const { serverUrl, rounds, scale, progress } = options
  const counts = { live: Math.ceil(3_000 * scale), drain: Math.ceil(5_000 * scale) }
  await withContenders(serverUrl, names, async (contenders) => {
    for (const { ask } of contenders) await ask('live', counts.live) // warms up
    for (let round = 0; round < rounds; round++)
      for (const phase of phases)
        for (const { system, ask } of round % 2 === 0 ? contenders : contenders.toReversed()) {
          progress(`round ${round + 1}: ${phase}, ${system}`)
          const { lost = 0, duplicated = 0, ...values } = await ask(phase, counts[phase])
          for (const [key, unit] of Object.entries(UNITS))
            samples.push({
              system,
              metric: `${phase} ${key}`,
              unit,
              value: Number(values[key]),
              lost,
              duplicated,
            })
        }
  })
}

/** Compares the systems that keep the order of a key and commit each message separately, on a backlog. */
async function measureKeys(
  { serverUrl, rounds, scale, progress }: BenchOptions,
  keys: number,
  samples: Sample[],
) {
  const [metric, count] = [`drain of ${keys} keys`, Math.ceil(2_000 * scale)]
  await withContenders(serverUrl, ['holdfast', 'graphile-worker (ordered)'], async (contenders) => {
    for (const { ask } of contenders) {
      await ask('keys', keys)
      await ask('drain', count) // warms up
    }
    for (let round = 0; round < rounds; round++)
      for (const { system, ask } of round % 2 === 0 ? contenders : contenders.toReversed()) {
        progress(`round ${round + 1}: ${metric}, ${system}`)
        const { perSecond, lost = 0, duplicated = 0 } = await ask('drain', count)
        samples.push({ system, metric, unit: '1/s', value: Number(perSecond), lost, duplicated })
      }
  })
}

/** Drains a backlog over 1,000 keys. It is larger than the others, because 5,000 messages take a fraction of a second. */
async function measureBatches({ serverUrl, rounds, scale, progress }: BenchOptions, samples: Sample[]) {
  const [metric, count] = [PER_BATCH_METRIC, Math.ceil(20_000 * scale)]
  await withContenders(serverUrl, [...PER_BATCH], async (contenders) => {
    for (const { ask } of contenders) await ask('drain', count) // warms up
    for (let round = 0; round < rounds; round++)
      for (const { system, ask } of round % 2 === 0 ? contenders : contenders.toReversed()) {
        progress(`round ${round + 1}: ${metric}, ${system}`)
        const { perSecond, cpu, lost = 0, duplicated = 0 } = await ask('drain', count)
        samples.push(
          { system, metric, unit: '1/s', value: Number(perSecond), lost, duplicated },
          { system, metric: `${metric}, cpu`, unit: 'µs', value: Number(cpu) },
        )
      }
  })
}

/** The latency runs from the start of the business transaction in another process to the start of the handler. */
async function measureQuiet(
  { serverUrl, rounds, scale, progress }: BenchOptions,
  names: SystemName[],
  samples: Sample[],
) {
  await withContenders(serverUrl, names, async (contenders) => {
    progress('13 idle consumers')
    const idle = await Promise.all(contenders.map(({ ask }) => ask('idle', 10_000)))
    const all = []
    for (const [i, { system, url, ask }] of contenders.entries()) {
      samples.push({
        system,
        metric: 'idle roundTrips',
        unit: '1/s',
        value: Number(idle[i]?.roundTripsPerSecond),
      })
      await ask('listen')
      all.push({ system, ask, publisher: await start(system, url) })
    }
    let id = 0
    for (let round = -1; round < rounds; round++) {
      progress(round < 0 ? 'latency: warming up' : `round ${round + 1}: latency at 1 message a second`)
      const [count, pauseMs] = round < 0 ? [100, 5] : [Math.ceil(13 * scale), 1_000 / all.length]
      for (let n = 0; n < count; n++)
        for (const { publisher } of all) {
          await sleep(pauseMs * (0.5 + Math.random()))
          await publisher.ask('publish', id++)
        }
      for (const { system, ask } of all) {
        const { p50 } = await ask('latency', count)
        if (round >= 0) samples.push({ system, metric: 'latency p50', unit: 'ms', value: Number(p50) })
      }
    }
    await Promise.all(all.map(({ publisher }) => publisher.stop()))
  })
}

type Contender = Awaited<ReturnType<typeof start>>

async function withContenders(
  serverUrl: string,
  [system, ...rest]: SystemName[],
  work: (contenders: Contender[]) => Promise<void>,
): Promise<void> {
  if (system === undefined) return work([])
  await withDatabase(serverUrl, async (url) => {
    const pool = openPool(url, 1)
    await pool.query(TABLES).finally(() => pool.end())
    const contender = await start(system, url)
    await withContenders(serverUrl, rest, (others) => work([contender, ...others])).finally(contender.stop)
  })
}

async function start(system: SystemName, url: string) {
  const child = fork(new URL('contender.ts', import.meta.url), [system, url], {
    stdio: ['ignore', 2, 2, 'ipc'],
  })
  const exited = once(child, 'exit')
  const reply = async (): Promise<Record<string, number>> => {
    const answer = once(child, 'message', { signal: AbortSignal.timeout(120_000) })
    return (
      await Promise.race([answer, exited.then(() => Promise.reject(new Error(`${system} has ended`)))])
    )[0]
  }
  await reply()
  return {
    system,
    url,
    ask(phase: Phase, amount = 0) {
      child.send([phase, amount])
      return reply()
    },
    async stop() {
      child.kill()
      await exited
    },
  }
}
