/** Counts the pages that each statement reads for a few requests and a cleanup, on tables of the same size. */
import * as v from 'valibot'
import { DAY_MS } from './plan.ts'
import type { Production } from './production.ts'

const ROWS = 1_000
/** Fills a quarter of a page, so that few rows make a scan visible. */
const PADDING = 'x'.repeat(1_700)
/** The planner rightly scans a table of this many pages. */
const FEW_PAGES = 30

export type Cost = Map<string, { pages: number; calls: number }>

/** The workers must be stopped. Afterwards the rows have expired and were deleted, so the tables turn over. */
export async function measureCost({ shop: { hf }, database, application }: Production): Promise<Cost> {
  const topic = hf.topic('imports', {
    events: { read: v.tuple([v.string(), v.string()]) },
    key: ([key]) => key,
  })
  const job = hf.saga('import', async (s, text: string) => void (await s.step('store', () => text)))
  const worker = hf.worker([job, topic.batchConsumer('index', () => {})])
  const drain = () => worker.drain({ timeoutMs: 120_000 })
  const request = (key = crypto.randomUUID()) =>
    hf.once({ key }, async (tx) => {
      await topic.publish(tx, 'read', [key, PADDING])
      await job.start(tx, PADDING)
      return PADDING
    })
  await drain()
  for (let i = 0; i < ROWS; i++) await request()
  await drain()
  await database.query('vacuum analyze')
  await database.query('select pg_stat_statements_reset()')
  for (let i = 0; i < 3; i++) await request().then(drain)
  const rows = await database.query<{ query: string; pages: number; calls: number }>(
    `select query, sum(shared_blks_hit + shared_blks_read)::int as pages, sum(calls)::int as calls
      from pg_stat_statements where query like '%holdfast%' group by query`,
  )
  database.jump(Math.max(application.retentionMs.shop, 30 * DAY_MS) + 2 * DAY_MS)
  await request().then(drain).then(drain)
  await database.query('vacuum analyze')
  return new Map(rows.map((row) => [row.query, row]))
}

/** The number of polls depends on timing, so a statement must have grown both in total and per call. */
export function compareCost({ ledger }: Production, before: Cost, after: Cost): void {
  for (const [query, { pages, calls }] of after) {
    const first = before.get(query) ?? { pages: 0, calls: 1 }
    if (pages > 3 * first.pages && pages / calls > 3 * Math.max(FEW_PAGES, first.pages / first.calls))
      ledger.report(
        'cost stays flat',
        query,
        `${calls} calls read ${pages} pages; at first, ${first.calls} read ${first.pages}`,
      )
  }
}
