import type { Bench } from '../lib/bench.ts'
import { perSecond } from '../lib/clients.ts'
import { median, quantile, type Sample, toRows } from '../lib/report.ts'
import { openPool, withDatabase } from '../lib/server.ts'
import { type Gauge, postgresWal, redisCpu } from './gauges.ts'
import {
  etcdImplementations,
  type Implementation,
  postgresImplementations,
  redisImplementations,
} from './implementations.ts'
import { startEtcd, startRedis } from './servers.ts'

const CONTENDERS = 16
const TURNS = 10

/** Compares each engine with other lock implementations, without contention and with 16 contenders. */
export const bench: Bench = {
  async run({ serverUrl, rounds, scale, only, progress }) {
    const samples: Sample[] = []
    const note = (sample: Sample): void => {
      samples.push(sample)
      progress(`${sample.metric}: ${sample.system}: ${sample.value.toFixed(2)} ${sample.unit}`)
    }
    const measure = async (
      engine: string,
      implementations: readonly Implementation[],
      durationMs: number,
      gauge?: Gauge,
    ): Promise<void> => {
      if (only !== undefined && !engine.includes(only)) return
      await uncontended({ engine, implementations, durationMs, note, gauge })
      for (const implementation of implementations.filter((one) => one.waits))
        await contended(engine, implementation, durationMs, note)
    }
    const redis = await startRedis()
    const etcd = await startEtcd()
    try {
      for (let round = 1; round <= rounds; round++) {
        progress(`round ${round}`)
        if (redis) {
          const implementations = redisImplementations(redis.url)
          const gauge = redisCpu(redis.url)
          await measure('redis', implementations, 3_000 * scale, gauge)
          gauge.close()
          for (const implementation of implementations) await implementation.close()
        }
        await withDatabase(serverUrl, async (url) => {
          const pool = openPool(url, CONTENDERS)
          await measure('postgres', await postgresImplementations(pool), 3_000 * scale, postgresWal(pool))
          await pool.end()
        })
        if (etcd) {
          const implementations = etcdImplementations(etcd.url)
          await measure('etcd', implementations, 1_500 * scale)
          for (const implementation of implementations) await implementation.close()
        }
      }
    } finally {
      redis?.stop()
      etcd?.stop()
    }
    return {
      bench: 'locks',
      rows: toRows(samples),
      targets: [],
    }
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

async function contended(
  engine: string,
  implementation: Implementation,
  durationMs: number,
  note: (sample: Sample) => void,
): Promise<void> {
  const waits: number[][] = Array.from({ length: CONTENDERS }, () => [])
  const served = new Array<number>(CONTENDERS).fill(0)
  let inside = 0
  let overlaps = 0
  const value = await perSecond(CONTENDERS, durationMs, async (client) => {
    const asked = performance.now()
    await implementation.hold('contended', () => {
      waits[client]?.push(performance.now() - asked)
      served[client] = (served[client] ?? 0) + 1
      if (++inside > 1) overlaps++
      inside--
    })
  })
  const { system } = implementation
  note({ system, metric: `${engine}, 16 contenders`, unit: 'locks/s', value, lost: overlaps })
  note({ system, metric: `${engine}, 16 contenders, wait p99`, unit: 'ms', value: typicalP99(waits) })
  note({
    system,
    metric: `${engine}, 16 contenders, longest wait`,
    unit: 'ms',
    value: Math.max(...waits.flat()),
  })
  note({
    system,
    metric: `${engine}, 16 contenders, least served`,
    unit: 'locks',
    value: Math.min(...served),
  })
}

/**
 * Returns the median of the contenders' p99 waits. A p99 over all waits would hide starvation, because a
 * contender that keeps winning the lock contributes most of the samples.
 */
function typicalP99(waits: readonly (readonly number[])[]): number {
  return median(waits.map((own) => (own.length === 0 ? Number.POSITIVE_INFINITY : quantile(own, 0.99))))
}
