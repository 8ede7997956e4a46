import { execFile } from 'node:child_process'
import { fileURLToPath } from 'node:url'
import { promisify } from 'node:util'
import type { Bench } from '../lib/bench.ts'
import { atLeast, pairedRatio, type Sample, toRows } from '../lib/report.ts'
import type { Measured } from './contender.ts'
import { CASES } from './systems.ts'

const ITEMS = 9_000

/**
 * Measures each kind of work on one SQLite file that waits for the disk at every commit. Each item writes one row, and a saga writes three.
 * All systems use `node:sqlite`, and run in a fresh process.
 */
export const bench: Bench = {
  withoutServer: true,
  async run({ rounds, scale, only = '', progress }) {
    const samples: Sample[] = []
    for (const [metric, systems] of Object.entries(CASES).filter(([name]) => name.includes(only)))
      for (let round = 0; round < rounds; round++)
        for (const system of Object.keys(systems)) {
          const { perSecond, cpuUs, ...faults } = await measure(metric, system, Math.ceil(ITEMS * scale))
          samples.push({ system, metric, unit: 'per second', value: perSecond, ...faults })
          samples.push({ system, metric: `${metric}: cpu`, unit: 'µs', value: cpuUs })
          progress(`${metric}: ${system}: ${Math.round(perSecond)} per second`)
        }
    const targets = ['holdfast', 'holdfast (batches)'].map((system) =>
      atLeast(`jobs: ${system} against plainjob`, pairedRatio(samples, 'jobs', system, 'plainjob'), 1.2),
    )
    return {
      bench: 'sqlite',
      rows: toRows(samples),
      targets: targets.filter(({ value }) => !Number.isNaN(value)),
    }
  },
}

async function measure(metric: string, system: string, count: number): Promise<Measured> {
  const contender = fileURLToPath(new URL('./contender.ts', import.meta.url))
  const { stdout } = await promisify(execFile)(process.execPath, [contender, metric, system, String(count)])
  return JSON.parse(stdout)
}
