import { type ChildProcess, fork } from 'node:child_process'
import { once } from 'node:events'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type { Bench } from '../lib/bench.ts'
import { perSecond } from '../lib/clients.ts'
import { atLeast, median, pairedRatio, quantile, type Sample, toRows } from '../lib/report.ts'
import { openPool, withDatabase } from '../lib/server.ts'
import type { Hold, Order } from './contender.ts'
import { type Gauge, postgresWal, redisCpu } from './gauges.ts'
import {
  ADVISORY,
  type Engine,
  FENCED,
  FENCED_BY_HAND,
  type Implementation,
  implementationsOf,
} from './implementations.ts'
import { startEtcd, startRedis, startZookeeper } from './servers.ts'

/** The numbers of contending processes, each with the share of the advisory lock's rate that Holdfast must reach. */
const TARGETS = new Map([
  [2, 0.5],
  [8, 0.4],
])
const TURNS = 10
const WARM_UP_MS = 1_500
const DEADLINE_MS = 120_000

/** Compares each engine with other lock implementations: with one client, and with processes that work for 2 ms under one lock. */
export const bench: Bench = {
  async run({ serverUrl, rounds, scale, only = '', progress }) {
    const samples: Sample[] = []
    const note = (sample: Sample): void => {
      samples.push(sample)
      progress(`${sample.metric}: ${sample.system}: ${sample.value.toFixed(2)} ${sample.unit}`)
    }
    const durationMs = 3_000 * scale

    async function measure(engine: Engine, url: string, gauge?: Gauge): Promise<void> {
      const implementations = await implementationsOf(engine, url)
      for (let round = 0; round < rounds && `${engine}, uncontended`.includes(only); round++)
        await uncontended({ engine, implementations, durationMs, note, gauge })
      for (const implementation of implementations) await implementation.close()
      const systems = implementations.filter(({ waits }) => waits).map(({ system }) => system)
      for (const count of TARGETS.keys()) {
        const metric = `${engine}, ${count} processes`
        if (!metric.includes(only)) continue
        await using contenders = await startContenders(count, engine, url)
        for (const system of systems) await contenders.run({ system, durationMs: WARM_UP_MS })
        for (let round = 0; round < rounds; round++)
          for (const system of systems)
            for (const sample of samplesOf(await contenders.run({ system, durationMs }), system, metric))
              note(sample)
      }
    }

    await withDatabase(serverUrl, async (url) => {
      const pool = openPool(url, 1)
      await measure('postgres', url, postgresWal(pool)).finally(() => pool.end())
    })
    const folder = mkdtempSync(join(tmpdir(), 'holdfast-bench-'))
    await measure('sqlite', `sqlite:${join(folder, 'locks.db')}`).finally(() =>
      rmSync(folder, { recursive: true }),
    )
    const servers = { redis: startRedis, etcd: startEtcd, zookeeper: startZookeeper }
    for (const engine of ['redis', 'etcd', 'zookeeper'] as const) {
      const server = await servers[engine]()
      if (server === undefined) {
        progress(`${engine} is not installed`)
        continue
      }
      const gauge = engine === 'redis' ? redisCpu(server.url) : undefined
      try {
        await measure(engine, server.url, gauge)
      } finally {
        gauge?.close()
        server.stop()
      }
    }
    const targets = [...TARGETS].flatMap(([count, share]) => {
      const metric = `postgres, ${count} processes`
      if (!metric.includes(only)) return []
      return atLeast(
        `${metric}: rate beside the advisory lock`,
        pairedRatio(samples, metric, 'holdfast', ADVISORY),
        share,
      )
    })
    for (const load of ['uncontended', ...TARGETS.keys().map((count) => `${count} processes`)]) {
      const metric = `postgres, ${load}`
      if (!metric.includes(only)) continue
      const ratio = pairedRatio(samples, metric, FENCED, FENCED_BY_HAND)
      targets.push(atLeast(`${metric}: rate against a fenced lease by hand`, ratio, 0.9))
    }
    return { bench: 'locks', rows: toRows(samples), targets }
  },
}

/** Measures one client. The implementations take short turns, so that machine noise affects them equally. */
async function uncontended({
  engine,
  implementations,
  durationMs,
  note,
  gauge,
}: {
  readonly engine: string
  readonly implementations: readonly Implementation[]
  readonly durationMs: number
  readonly note: (sample: Sample) => void
  /** Measures the cost on the server, if the server reports it. */
  readonly gauge: Gauge | undefined
}): Promise<void> {
  const sums = new Map<string, { perSecond: number; cpuMicros: number; gauged: number; held: number }>()
  for (const implementation of implementations)
    await perSecond(1, 100, () => implementation.hold('n0', () => {}))
  for (let turn = 0; turn < TURNS; turn++) {
    for (const implementation of turn % 2 ? [...implementations].reverse() : implementations) {
      const sum = sums.get(implementation.system) ?? { perSecond: 0, cpuMicros: 0, gauged: 0, held: 0 }
      const gauged = (await gauge?.read()) ?? 0
      const before = process.cpuUsage()
      const perTurn = await perSecond(1, durationMs / TURNS, () =>
        implementation.hold(`n${sum.held++ % 64}`, () => {}),
      )
      const { user, system } = process.cpuUsage(before)
      sum.perSecond += perTurn / TURNS
      sum.cpuMicros += user + system
      sum.gauged += ((await gauge?.read()) ?? 0) - gauged
      sums.set(implementation.system, sum)
    }
  }
  for (const [system, { perSecond: value, cpuMicros, gauged, held }] of sums) {
    const metric = `${engine}, uncontended`
    note({ system, metric, unit: 'locks/s', value })
    note({ system, metric: `${metric}, CPU of the client`, unit: 'µs/lock', value: cpuMicros / held })
    if (gauge) note({ system, metric: `${metric}, ${gauge.what}`, unit: gauge.unit, value: gauged / held })
  }
}

async function startContenders(count: number, engine: Engine, url: string) {
  const children: ChildProcess[] = []
  const replyOf = async (child: ChildProcess) =>
    (await once(child, 'message', { signal: AbortSignal.timeout(DEADLINE_MS) }))[0] as Hold[]
  while (children.length < count) {
    const child = fork(new URL('./contender.ts', import.meta.url), [engine, url])
    children.push(child)
    await replyOf(child)
  }
  return {
    /** Returns the holds of each process. */
    run(order: Order): Promise<Hold[][]> {
      for (const child of children) child.send(order)
      return Promise.all(children.map(replyOf))
    },
    async [Symbol.asyncDispose]() {
      for (const child of children) child.kill()
      await Promise.all(children.map((child) => once(child, 'exit')))
    },
  }
}

function samplesOf(byProcess: readonly Hold[][], system: string, metric: string): Sample[] {
  const holds = byProcess.flat().sort((a, b) => a[1] - b[1])
  const overlaps = holds.filter(([, fromMs], i) => fromMs < (holds[i - 1]?.[2] ?? 0)).length
  // The rate counts only the time in which all processes still ask for the lock.
  const beganAtMs = Math.min(...holds.map(([askedAtMs]) => askedAtMs))
  const endMs = Math.min(...byProcess.map((own) => own.at(-1)?.[2] ?? Number.POSITIVE_INFINITY))
  const granted = holds.filter(([, , untilMs]) => untilMs <= endMs).length
  const waits = byProcess.map((own) => own.map(([askedAtMs, fromMs]) => fromMs - askedAtMs))
  return [
    { system, metric, unit: 'locks/s', value: (granted / (endMs - beganAtMs)) * 1_000, lost: overlaps },
    { system, metric: `${metric}, wait p99`, unit: 'ms', value: typicalP99(waits) },
    { system, metric: `${metric}, longest wait`, unit: 'ms', value: Math.max(...waits.flat()) },
    {
      system,
      metric: `${metric}, least served`,
      unit: 'locks',
      value: Math.min(...waits.map(({ length }) => length)),
    },
  ]
}

/**
 * Returns the median of the contenders' p99 waits. A p99 over all waits would hide starvation, because a
 * contender that keeps winning the lock contributes most of the samples.
 */
function typicalP99(waits: readonly (readonly number[])[]): number {
  return median(waits.map((own) => (own.length === 0 ? Number.POSITIVE_INFINITY : quantile(own, 0.99))))
}
