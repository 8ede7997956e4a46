/** Explains every statement of a busy worker on SQLite. no-scans.e2e.test.ts has the plans of PostgreSQL. */

import { silentLog } from 'holdfast'
import { defineLeader } from 'holdfast/lock'
import { memoryBroker } from 'holdfast/testing'
import * as v from 'valibot'
import { expect, it, vi } from 'vitest'
import { freshHoldfast } from '#support/fresh-holdfast'
import { openSqlite } from '#support/sqlite'
import { DISTANT_CRON } from '#support/time/distant-cron'
import { until } from '#support/wait'
import { aborted } from '../../../src/core/time/abort.ts'
import { SqliteSession } from '../../../src/store/sqlite/sqlite-session.ts'
import { FIXED } from './fill.ts'

/** These have one row per definition. */
const SMALL = [...FIXED, 'queue_group', 'work_schedule']
/**
 * The first stops at its first row. The second is `repartition`, which runs once when a consumer starts. The third samples
 * 1,000 rows for the history. The fourth counts the backlog, once a minute.
 */
const HARMLESS = [
  /^SCAN holdfast_outbox_key_queue .* as is_behind/s,
  /:\s+select distinct coalesce\(message_key/,
  /^SCAN (holdfast_(?:inbox_parked|outbox|outbox_parked)):\s+insert into "holdfast_history".*"\1"\s+limit 1000\s*\)/s,
  /^SCAN holdfast_inbox_parked\b.*with backlogs as/s,
]

it.each(['queue', 'broker'])('no statement scans a table that can grow, with the %s', async (route) => {
  await using db = await freshHoldfast('sqlite', {
    log: silentLog,
    ...(route === 'broker' && { broker: () => memoryBroker() }),
  })
  const { hf } = db
  using run = vi.spyOn(SqliteSession.prototype, 'run')
  const orders = hf.topic('orders', { events: { placed: v.string() }, key: (id) => id, retentionMs: 1 })
  const saga = hf.saga(
    'trip',
    async (s) => {
      await s.transaction('book', (tx) => orders.publish(tx, 'placed', 'a', { delayMs: 1 }))
      await s.sleep('rest', 300)
    },
    { concurrency: 2, retentionMs: 1_000 },
  )
  let isHandled = false
  const billing = orders.consumer(
    'billing',
    {
      placed(_tx, _id, { attempt }) {
        if (attempt === 1) throw new Error('not yet')
        isHandled = true
      },
    },
    { deadLetterPollIntervalMs: 50 },
  )
  const remind = hf.job('remind', (_: number) => {}, {
    key: String,
    ratePerKey: { limit: 1, perMs: 86_400_000 },
  })
  await remind.startMany(
    hf,
    Array.from({ length: 250 }, (_, n) => ({ input: n % 10 })),
  )
  const others = [
    remind,
    hf.cron('yearly', DISTANT_CRON, () => {}),
    defineLeader(hf, 'importer', ({ signal }) => aborted(signal)),
  ]
  const worker = hf.worker([billing, saga, ...others], {
    queue: { sweepIntervalMs: 50 },
    parkDelayMs: 0,
  })
  await worker.start()
  await saga.run(undefined)
  await until(
    () =>
      isHandled &&
      run.mock.calls.some(([{ text }]) => text.includes('set is_ready = 2')) &&
      run.mock.calls.some(([{ text }]) => text.trimStart().startsWith('delete from "holdfast_work"')),
  )
  await worker.stop()

  const file = openSqlite(db.url.slice('sqlite:'.length))
  const partial = file
    .prepare(
      "select name from sqlite_master where type = 'index' and sql like '% where %' and name not like '%expiry'",
    )
    .all() as { name: string }[]
  const statements = new Map(run.mock.calls.map(([{ text, values }]) => [text, values]))
  const scans = [...statements].flatMap(([text, values]) =>
    (file.prepare(`explain query plan ${text}`).all(...values.map(() => 0)) as { detail: string }[]).flatMap(
      ({ detail }) => {
        const [, name] = /^SCAN (\w+)/.exec(detail) ?? []
        const [, table] =
          /^holdfast_(\w+)/.exec(name ?? '') ??
          new RegExp(`"holdfast_(\\w+)" (?:as )?${name}\\b`).exec(text) ??
          []
        // A subquery may have the alias of its table. A partial index has only the rows that need work.
        const isBounded =
          text.includes(`) as ${name}`) || partial.some((index) => detail.endsWith(` ${index.name}`))
        return table === undefined || SMALL.includes(table) || isBounded ? [] : `${detail}: ${text}`
      },
    ),
  )
  file.close()
  expect(statements.size).toBeGreaterThan(40)
  expect(scans.filter((scan) => !HARMLESS.some((pattern) => pattern.test(scan)))).toEqual([])
})
