import type { Bench } from '../lib/bench.ts'
import { type BenchTarget, type Sample, toRows } from '../lib/report.ts'
import { measureLinearizability } from './linearizability.ts'
import { measureRecording } from './recording.ts'
import { measureTransactions } from './transactions.ts'

/** Measures the time and peak memory of the history checkers, and the overhead of recording. */
export const bench: Bench = {
  withoutServer: true,
  async run(options) {
    const samples: Sample[] = []
    const targets: BenchTarget[] = []
    for (const measure of [measureLinearizability, measureTransactions, measureRecording]) {
      const part = await measure(options)
      samples.push(...part.samples)
      targets.push(...part.targets)
    }
    return { bench: 'check', rows: toRows(samples), targets }
  },
}
