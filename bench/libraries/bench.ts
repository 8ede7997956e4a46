import { randomUUID } from 'node:crypto'
import { install } from '../../packages/holdfast/test/integrations/libraries/install.ts'
import {
  type Library,
  libraries,
  loader,
} from '../../packages/holdfast/test/integrations/libraries/libraries.ts'
import type { Foreign } from '../../test/support/foreign.ts'
import type { Bench } from '../lib/bench.ts'
import { atMost, median, type Sample, toRows } from '../lib/report.ts'
import { withDatabase } from '../lib/server.ts'
import { benchTopic } from '../lib/topic.ts'

const INSERT =
  'insert into holdfast.holdfast_outbox (name, partition_no, message_id, topic, message_key, payload, headers) values ($1, $2, $3, $4, $5, $6, $7)'
const data = { key: 'k', value: { id: 'order-1', total: 12 } }

const load = loader('newest')
const modules: Record<string, Foreign> = {}
const once = (name: string): Foreign => (modules[name] ??= load(name))
const WITH_MARKS = INSERT.replace(/\$\d+/g, '?')
const PIECES = INSERT.split(/\$\d+/)

/** Runs the insert with each library's own function for raw SQL. */
const BY_HAND: Partial<
  Record<keyof typeof libraries, (tx: Foreign, values: unknown[], library: Library) => Promise<unknown>>
> = {
  pg: (tx, values) => tx.query(INSERT, values),
  kysely: (tx, values) => tx.executeQuery(once('kysely').CompiledQuery.raw(INSERT, values)),
  drizzle: (tx, values) => tx.execute(once('drizzle-orm').sql(PIECES, ...values)),
  typeorm: (tx, values) => tx.query(INSERT, values),
  knex: (tx, values) => tx.raw(WITH_MARKS, values),
  sequelize: (transaction, bind, { root }) => root.query(INSERT, { transaction, bind }),
  'mikro-orm': (em, values) => em.execute(WITH_MARKS, values),
  prisma: (tx, values) => tx.$executeRawUnsafe(INSERT, ...values),
}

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
      for (const [name, insert] of Object.entries(BY_HAND)) {
        if (!name.includes(only ?? '')) continue
        const open = () => libraries[name as keyof typeof libraries]({ load, driver: 'pg', at: url, max: 2 })
        // Use two instances, so that the manual insert runs on a connection that Holdfast has not wrapped.
        const [plain, used] = [await open(), await open()]
        const hf = used.connect({})
        await hf.migrate()
        const topic = benchTopic(hf, 't')
        const row = () => ['default', 1, randomUUID(), 't', 'k', JSON.stringify({ type: 'sent', data }), null]
        const ways = [
          async () => plain.transaction((tx) => insert(tx, row(), plain)),
          async () => used.transaction((tx) => topic.publish(tx, 'sent', data)),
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
        await hf.close()
        await Promise.all([plain.close(), used.close()])
      }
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
