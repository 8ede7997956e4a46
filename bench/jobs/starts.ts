/** Measures the CPU time that Node and PostgreSQL spend on adding many jobs with one call. */
import type { BenchOptions } from '../lib/bench.ts'
import type { Sample } from '../lib/report.ts'
import { openPool, withDatabase } from '../lib/server.ts'
import { cpuOfServer } from '../lib/server-cpu.ts'
import { SYSTEMS, type System } from './systems.ts'

export const STARTS = [5_000, 20].map((size) => ({ metric: `starts of ${size}: cpu`, size }))
export const STARTERS = ['holdfast', 'pg-boss', 'graphile-worker'] as const
const JOBS = 30_000

export function measureStarts(
  { serverUrl, scale }: BenchOptions,
  { metric, size }: (typeof STARTS)[number],
  system: System,
): Promise<Sample> {
  return withDatabase(serverUrl, async (url) => {
    const setup = { system, url, redisUrl: '', kinds: 1, writes: false, slots: 1, connections: 2 }
    const queue = await SYSTEMS[system](setup, async () => {})
    const pool = openPool(url, 1)
    const serverCpuUs = await cpuOfServer(pool)
    const inputs = Array.from({ length: size }, (_, n) => ({ n }))
    const calls = Math.ceil((JOBS * scale) / size)
    async function addAll(): Promise<number> {
      for (let call = 0; call < calls; call++) await queue.addMany(inputs)
      const { user, system } = process.cpuUsage()
      return user + system + serverCpuUs()
    }
    try {
      const warm = await addAll()
      return { system, metric, unit: 'µs', value: ((await addAll()) - warm) / (calls * size) }
    } finally {
      await Promise.all([queue.close(), pool.end()])
    }
  })
}
