/**
 * A store is restored with a backlog, so PostgreSQL knows the size of each table, but nothing about its columns.
 * This uses Debian's server, because versions before 17 may then ignore a list of values in an index scan.
 * @module-tag slow
 */

import { type Holdfast, silentLog } from 'holdfast'
import { holdfast } from 'holdfast/pg'
import { memoryBroker } from 'holdfast/testing'
import * as v from 'valibot'
import { expect, it } from 'vitest'
import { debianPostgres, startPostgres } from '#support/postgres-server'
import { until } from '#support/wait'
import { explainedPool } from './explained-pool.ts'

const BACKLOG = 20_000
const HANDLED = 1_000
/**
 * The count of the backlog reads the work that is due, but only in one process, once a minute. A page of parked events
 * is found by a scan only while their table is so small that this costs less than a hundred lookups.
 */
const MAY_SCAN = /with backlogs as|inbox_parked.*message_id = any/s

function define<Tx>(hf: Holdfast<Tx>) {
  const seen = { count: 0 }
  function count(more = 1): void {
    seen.count += more
  }
  const orders = hf.topic('orders', { events: { placed: v.number() }, key: (id) => String(id % 2) })
  const kinds = {
    'a consumer': orders.consumer('billing', { placed: () => count() }),
    'a batch consumer': orders.batchConsumer('billing', (_tx, events) => count(events.length)),
    'a job': hf.job('mail', (_id: number) => count()),
    'a job with a key': hf.job('mail', (_id: number) => count(), {
      key: (id) => String(id % 50),
      concurrencyPerKey: 1,
    }),
  }
  return { seen, orders, kinds }
}

it.each([
  ['a consumer', 'the database'],
  ['a batch consumer', 'the database'],
  ['a consumer', 'a broker'],
  ['a batch consumer', 'a broker'],
  ['a job', 'the database'],
  ['a job with a key', 'the database'],
] as const)('%s reads only a small part of its backlog at a time, through %s', async (kind, queue) => {
  await using server = await startPostgres({ autovacuum: 'off' }, debianPostgres())
  const { pool, statements } = explainedPool(server.url)
  const hf = holdfast(pool, { log: silentLog, ...(queue === 'a broker' && { broker: () => memoryBroker() }) })
  try {
    await hf.migrate()
    const { seen, orders, kinds } = define(hf)
    const work = kinds[kind]
    await hf.worker([work]).drain() // creates the consumer's group
    const ids = Array.from({ length: BACKLOG }, (_, id) => id)
    await hf.transaction(
      async (tx) => {
        if ('startMany' in work)
          await work.startMany(
            tx,
            ids.map((input) => ({ input })),
          )
        else await Promise.all(ids.map((id) => orders.publish(tx, 'placed', id)))
      },
      { timeoutMs: 120_000 },
    )
    if (queue === 'the database') await hf.worker([]).drain() // moves the events to the consumer's queue
    await pool.query('reindex schema holdfast') // records the sizes, as building the indexes of a dump does

    statements.clear()
    await hf.worker([work]).start()
    await until(() => seen.count >= HANDLED)
  } finally {
    await hf.close()
    await pool.end()
  }
  const scans = [...statements].filter(([text, { rows }]) => rows > BACKLOG / 5 && !MAY_SCAN.test(text))
  expect(scans.map(([text, { rows }]) => `${rows} rows: ${text}`)).toEqual([])
})
