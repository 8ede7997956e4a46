/**
 * Fills every table with 100,000 rows that need no work, and runs a worker and its metrics beside them.
 * PostgreSQL's auto_explain reports how many rows each statement has read.
 * @module-tag slow
 */

import { type OwnTransaction, silentLog } from 'holdfast'
import { defineLeader } from 'holdfast/lock'
import { holdfast } from 'holdfast/pg'
import { createReplica, defineCollection } from 'holdfast/replica'
import { memoryBroker } from 'holdfast/testing'
import { createTwoPhase } from 'holdfast/two-phase'
import * as v from 'valibot'
import { expect, it, onTestFinished, vi } from 'vitest'
import { freshHoldfast } from '#support/fresh-holdfast'
import { DISTANT_CRON } from '#support/time/distant-cron'
import { until } from '#support/wait'
import { aborted } from '../../../src/core/time/abort.ts'
import { systemClock } from '../../../src/core/time/clock.ts'
import { createMetrics } from '../../../src/integrations/prometheus/index.ts'
import { explainedPool } from './explained-pool.ts'
import { fillAllTables, ROWS, turnOver } from './fill.ts'

/** A gauge counts up to 10,000 rows. */
const READ_MAX = ROWS / 5
const DEFINITIONS = { queue_topic: 'topic', queue_group: 'topic', consumer: 'topic', work_schedule: 'name' }

it.each(['with', 'without'])(
  'no periodic statement reads rows in proportion to its table, %s statistics',
  async (mode) => {
    await using db = await freshHoldfast('postgres')
    // After a restore, a move or an upgrade, PostgreSQL knows the size of a table, but nothing about its columns.
    const vacuum = mode === 'with' ? 'vacuum analyze' : 'vacuum'
    const tables = await db.query<{ name: string }>(
      "select tablename as name from pg_tables where schemaname = 'holdfast'",
    )
    if (mode === 'without')
      for (const { name } of tables)
        await db.query(`alter table holdfast.${name} set (autovacuum_enabled = off)`)
    await using bank = await freshHoldfast('sqlite')
    await using payments = await freshHoldfast('postgres')
    const { pool, statements } = explainedPool(db.url)
    const warnings: unknown[] = []
    const warn = (...line: unknown[]) => void warnings.push(line)
    const hf = holdfast(pool, { log: { ...silentLog, warn, error: warn } })
    const orders = hf.topic('orders', { events: { placed: v.string() }, key: (id) => id })
    const barrier = hf.saga('barrier', (s) =>
      s.transaction('pay', (_tx: OwnTransaction) => 1, { on: bank.hf }),
    )
    const coordinator = () =>
      createTwoPhase(hf, { shop: hf, bank: payments.hf }, { recovery: { intervalMs: 500 } })
    const both = coordinator()
    // Without peers: a pull compares checksums of all records, which is its purpose.
    const replica = createReplica(hf, {
      id: 'berlin',
      members: ['berlin', 'paris'],
      collections: { cart: defineCollection({ merge: 'multi-value' }) },
    })
    const worker = hf.worker(
      [
        orders.consumer('billing', { placed: () => {} }),
        hf.saga('reminder', async () => {}),
        hf.saga('mail', async () => {}, {
          concurrency: 20,
          concurrencyPerKey: 2,
          ratePerKey: { limit: 1, perMs: 86_400_000 },
        }),
        hf.cron('yearly', DISTANT_CRON, () => {}),
        barrier,
        both.recovery,
        replica.replication({ broker: () => memoryBroker() }),
        defineLeader(hf, 'importer', ({ signal }) => aborted(signal)),
      ],
      { ttlMs: 6_000, queue: { sweepIntervalMs: 500 } },
    )
    try {
      await worker.drain() // creates the rows of the topic and its group
      await both.recover() // the first pass on a server compares all transactions
      await turnOver(db)
      await pool.query(vacuum)
      await fillAllTables(db)
      await pool.query(vacuum)
      // Shorten all pauses, so that even the rarest work runs several times.
      const { sleep } = systemClock
      const shortened = vi
        .spyOn(systemClock, 'sleep')
        .mockImplementation((ms, signal) => sleep(ms > 20_000 ? 500 : ms, signal))
      onTestFinished(() => shortened.mockRestore())
      await worker.start()
      await barrier.run(undefined)
      statements.clear() // a takeover checks the due times of its sagas, but is not periodic
      // PostgreSQL may change to a generic plan after five runs. A coordinator prunes in its first pass.
      for (let run = 0; run < 7; run++) await coordinator().recover()
      const EXPECTED = [
        /update .*holdfast_lease/s,
        /holdfast_work" as expired/,
        /holdfast_idempotency_record.*retention_ms </s,
        /poll_at_ms/,
        /holdfast_queue_step/,
        /with recursive names/,
        /min\(begun_at_ms\) from .*holdfast_two_phase"/,
        /holdfast_replica_conflict" as expired/,
      ]
      for (const pattern of EXPECTED)
        await until(() => [...statements].some(([text, { runs }]) => pattern.test(text) && runs > 6), {
          what: `${pattern}`,
          deadlineMs: 60_000,
        })
      await worker.stop()
      // The gauges have a series for each topic, consumer and schedule, so they must read all of those.
      for (const [table, column] of Object.entries(DEFINITIONS)) {
        await db.query(`delete from holdfast.holdfast_${table} where ${column} like 'other %'`)
        await pool.query(`${vacuum} holdfast.holdfast_${table}`)
      }
      // A statement that times out reports no plan, so a failed read must fail the test.
      using metrics = createMetrics(hf, { timeoutMs: 120_000, log: { warn, error: warn } })
      await metrics()
      const analyzed = await db.query("select from pg_stats where schemaname = 'holdfast' limit 1")
      expect(analyzed).toHaveLength(mode === 'with' ? 1 : 0)
    } finally {
      await hf.close()
      await pool.end()
    }
    // The count of the backlog reads the work that is due. Only one process of the store runs it, once a minute.
    const scans = [...statements].filter(
      ([text, { rows }]) => rows > READ_MAX && !text.includes('with backlogs as'),
    )
    expect(scans.map(([text, { rows }]) => `${rows} rows: ${text}`)).toEqual([])
    // A slow poll is reported too. That depends on the machine, and this test counts rows instead.
    expect(warnings.filter((line) => !JSON.stringify(line).includes('the store has not responded'))).toEqual(
      [],
    )
  },
)
