import { sql } from 'holdfast'
import { sqlite } from 'holdfast/sqlite'
import { channels } from '../../src/core/channels.ts'
import { atMost, median, type Sample, toRows } from '../lib/report.ts'
import type { Bench } from '../main.ts'

const TURNS = 200

/**
 * Measures the cost of a diagnostics channel that has no subscribers. The baseline is a transaction on a fake
 * driver that does nothing.
 */
export const bench: Bench = {
  withoutServer: true,
  async run({ rounds, scale }) {
    const statement = { all: () => [{ journal_mode: 'wal' }], run: () => ({ changes: 1 }), reader: false }
    const store = sqlite({
      open: () => ({ prepare: () => statement, exec() {}, close() {}, inTransaction: false }),
    })
    const work = async (): Promise<void> => {}
    const variants = {
      'empty function': () => work(),
      'empty function on a channel': () =>
        channels.fence.trace({ resource: 'r', token: 1n, holder: 'h' }, () => work()),
      'transaction without a database': () =>
        store.transaction((tx) => tx.execute(sql`insert into t (v) values (${'x'})`)),
    }
    const calls = Math.ceil(500 * scale)
    const samples: Sample[] = []
    for (let round = 0; round < rounds; round++) {
      const timed = Object.entries(variants).map(([system, variant]) => ({
        system,
        variant,
        times: [] as number[],
      }))
      // The median of many short measurements filters out other load on the machine.
      for (let turn = 0; turn < TURNS; turn++) {
        for (const { variant, times } of timed) {
          const startMs = performance.now()
          for (let i = 0; i < calls; i++) await variant()
          times.push(((performance.now() - startMs) * 1e6) / calls)
        }
      }
      for (const { system, times } of timed)
        samples.push({ metric: 'one call', system, unit: 'ns', value: median(times) })
    }
    await store.close()
    const rows = toRows(samples)
    const [bare, traced, transaction] = rows.map((row) => row.median) as [number, number, number]
    const percent = (100 * (traced - bare)) / transaction
    return {
      bench: 'channels',
      rows,
      targets: [atMost('channel, in % of a transaction without a database', percent, 1)],
    }
  },
}
