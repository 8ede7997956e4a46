/** Counts the pages that each statement reads for a few requests and a cleanup, on tables of the same size. */

import { setTimeout as sleep } from 'node:timers/promises'
import * as v from 'valibot'
import { until } from '#support/wait'
import { POOL_SIZE } from './application.ts'
import { DAY_MS } from './plan.ts'
import type { Production } from './production.ts'

const ROWS = 1_000
const ROUNDS = 3
/** A worker looks for old snapshots every 5 s, and its polls always read the last second again. */
const SETTLE_MS = 4_000
/** Fills a quarter of a page, so that few rows make a scan visible. */
const PADDING = 'x'.repeat(1_700)
/** The planner rightly scans a table of this many pages. */
const FEW_PAGES = 50

/** After a reset, the text of a statement may or may not contain its constants. Its id changes in a move. */
const CONSTANT = String.raw`[$-]?\m\d+(\.\d+)?|'[^']*'|\m(null|true|false)\M`

export type Cost = Map<string, { pages: number; calls: number }>

function importer({ shop: { hf } }: Production) {
  const topic = hf.topic('imports', {
    events: { read: v.tuple([v.string(), v.string()]) },
    key: ([key]) => key,
  })
  const job = hf.saga('import', async (s, text: string) => void (await s.step('store', () => text)))
  let handled = 0
  const worker = hf.worker([
    job,
    topic.batchConsumer('index', (_tx, events) => {
      handled += events.length
    }),
  ])
  const request = (key: string = crypto.randomUUID()) =>
    hf.once({ scope: 'test', idempotencyKey: key }, async (tx) => {
      await topic.publish(tx, 'read', [key, PADDING])
      await job.start(tx, PADDING, { id: key })
      return PADDING
    })
  /** Sends requests to the running worker, and waits until their work has ended. */
  async function serve(count: number): Promise<void> {
    const [keys, target] = [Array.from({ length: count }, () => crypto.randomUUID()), handled + count]
    for (const key of keys) await request(key)
    for (const key of keys) await job.get(key).result()
    await until(() => handled >= target, { what: 'the imports' })
  }
  return { worker, request, serve, drain: () => worker.drain({ timeoutMs: 120_000 }) }
}

async function costOf({ database }: Production, work: () => Promise<unknown>): Promise<Cost> {
  await database.query('select pg_stat_statements_reset()')
  for (let i = 0; i < ROUNDS; i++) await work()
  const rows = await database.query<{ query: string; pages: number; calls: number }>(
    `select regexp_replace(query, $r$${CONSTANT}$r$, '?', 'g') as query, sum(shared_blks_hit + shared_blks_read)::int as pages, sum(calls)::int as calls
      from pg_stat_statements where query like '%holdfast%' group by 1`,
  )
  return new Map(rows.map((row) => [row.query, row]))
}

/** The workers must be stopped. Afterwards the rows have expired and were deleted, so the tables turn over. */
export async function measureCost(production: Production): Promise<Cost> {
  const { database, application } = production
  const { request, drain } = importer(production)
  await drain()
  for (let i = 0; i < ROWS; i++) await request()
  await drain()
  await database.query('vacuum analyze')
  // A connection's first write to the table `work` also reads about 300 pages of the catalog, for its indexes.
  // Those would count as the statement's own, so each connection of the pool serves a request first.
  await Promise.all(Array.from({ length: POOL_SIZE }, () => request()))
  await drain()
  const cost = await costOf(production, () => request().then(drain))
  database.jump(Math.max(application.retentionMs.shop, 30 * DAY_MS) + 2 * DAY_MS)
  await request().then(drain).then(drain)
  await database.query('vacuum analyze')
  return cost
}

/** Compares the first requests during a backup with later ones, whose predecessors cannot be vacuumed. */
export async function checkCostUnderSnapshot(production: Production): Promise<void> {
  const { database } = production
  const { worker, serve } = importer(production)
  const backup = await database.connect()
  await backup.query('begin isolation level repeatable read; select from effect limit 1')
  // Workers count the age of a snapshot in transactions.
  await database.query('do $$ begin for i in 1..12000 loop perform txid_current(); commit; end loop; end $$')
  await worker.start()
  async function pagesAfter(count: number): Promise<number> {
    await serve(count)
    await database.query('vacuum analyze')
    await sleep(SETTLE_MS)
    // The rare full reads pass the dead rows on purpose, and belong to no request.
    // Claims of sagas pass them too: see docs/design/stored-data.md.
    const cost = [...(await costOf(production, () => serve(10)))].filter(
      ([query, { calls }]) => calls >= ROUNDS && !query.includes('poll_at_ms'),
    )
    return cost.reduce((sum, [, { pages }]) => sum + pages, 0)
  }
  // The statements change once the worker has noticed the snapshot, so only their sum can be compared.
  const [first, last] = [await pagesAfter(10), await pagesAfter(ROWS)]
  if (last > 3 * first)
    production.ledger.report(
      'cost stays flat',
      'under a snapshot',
      `requests read ${last} pages; at first, ${first}`,
    )
  await Promise.all([worker.stop(), backup.end()])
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
