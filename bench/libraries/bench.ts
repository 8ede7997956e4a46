import { randomUUID } from 'node:crypto'
import { createOutbox, migrate, outboxTables, postgres } from 'holdfast/legacy'
import { install } from '../../packages/holdfast/test/integrations/libraries/install.ts'
import { libraries, loader } from '../../packages/holdfast/test/integrations/libraries/libraries.ts'
import type { Bench } from '../lib/bench.ts'
import { atMost, median, type Sample, toRows } from '../lib/report.ts'
import { openPool, withDatabase } from '../lib/server.ts'

const INSERT =
  'insert into holdfast_outbox (name, partition_no, message_id, topic, message_key, payload, headers) values ($1, $2, $3, $4, $5, $6, $7)'
const payload = { id: 'order-1', total: 12 }

/**
 * Measures the overhead of one `publish` in the transaction of each database library. The baseline runs the
 * same insert through the library's own function for raw SQL.
 */
export const bench: Bench = {
  async run({ serverUrl, rounds, scale, only, progress }) {
    install('newest')
    const samples: Sample[] = []
    const targets: ReturnType<typeof atMost>[] = []
    await withDatabase(serverUrl, async (url) => {
      const pool = openPool(url, 1)
      const store = postgres(pool)
      await migrate(store, [outboxTables])
      const outbox = createOutbox(store)
      for (const [name, open] of Object.entries(libraries)) {
        if (name === 'queryRunner' || !name.includes(only ?? '')) continue
        // Use two instances, so that the manual insert runs on a connection that Holdfast has not wrapped.
        const [plain, used] = [await open(loader('newest'), url), await open(loader('newest'), url)]
        const ways = [
          () =>
            plain.transaction((tx) =>
              plain.raw(tx, INSERT, ['default', 1, randomUUID(), 't', 'k', JSON.stringify(payload), null]),
            ),
          () => used.transaction((tx) => outbox.publish(tx, { topic: 't', key: 'k', payload })),
        ]
        const percents: number[] = []
        await medianMicroseconds(ways, 2_000 * scale)
        for (let round = 0; round < rounds; round++) {
          const [byHand = 0, published = 0] = await medianMicroseconds(ways, 2_000 * scale)
          const about = { metric: name, unit: 'µs/transaction' }
          samples.push(
            { ...about, system: 'by hand', value: byHand },
            { ...about, system: 'publish', value: published },
          )
          percents.push((published / byHand - 1) * 100)
          progress(`${name}: by hand ${byHand.toFixed(0)} µs, publish ${published.toFixed(0)} µs`)
        }
        targets.push(atMost(`libraries.${name}OverheadPercent`, median(percents), 5))
        await Promise.all([plain.close(), used.close()])
      }
      await pool.end()
    })
    return { bench: 'libraries', rows: toRows(samples), targets }
  },
}

/** Alternates after each transaction, so that changes in machine speed affect both variants equally. */
async function medianMicroseconds(
  ways: readonly (() => Promise<unknown>)[],
  count: number,
): Promise<number[]> {
  const runs = ways.map((way) => ({ way, times: [] as number[] }))
  for (let n = 0; n < count; n++) {
    for (const { way, times } of runs) {
      const startMs = performance.now()
      await way()
      times.push((performance.now() - startMs) * 1_000)
    }
  }
  return runs.map(({ times }) => median(times))
}
