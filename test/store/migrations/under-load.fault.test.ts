/**
 * A further schema version, which exists only here, is applied while the current version works.
 * @module-tag slow
 */
import { holdfast } from 'holdfast/pg'
import pg from 'pg'
import * as v from 'valibot'
import { expect, it } from 'vitest'
import { freshPool } from '#support/postgres'
import { postgres } from '#support/store-engines'
import { migrations } from '../../../src/migrations/index.ts'
import type { Migration } from '../../../src/store/migrations/migration.ts'
import { type MigrationProgress, migrate } from '../../../src/store/migrations/migration-runner.ts'
import { printMigrations } from '../../../src/store/migrations/print-migrations.ts'
import { DEFAULT_TIMEOUT_MS } from '../../../src/store/transaction/transaction-options.ts'

const TABLES = ['outbox', 'idempotency_record']
const VERSION = migrations.length + 1
const NEXT: Migration[] = [
  ...migrations,
  {
    version: VERSION,
    readableFrom: 1,
    postgres: TABLES.flatMap((name) => [
      `alter table @schema@."holdfast_${name}" add column note text`,
      `create index concurrently if not exists "holdfast_${name}_note" on @schema@."holdfast_${name}" (note)`,
    ]),
    sqlite: [],
  },
]
const VALIDITY = "select indisvalid as valid from pg_index where indexrelid::regclass::text like '%_note'"
const BUILDER =
  "from pg_stat_progress_create_index where datname = current_database() and phase = 'waiting for old snapshots'"

it('adds a column and an index to a million rows, despite a running backup and a kill', async () => {
  await using database = await freshPool({}, 'migrated')
  const { pool, url } = database
  await pool.query(`insert into holdfast.holdfast_outbox (name, partition_no, message_id, topic, payload)
      select 'backlog', 0, '', 't', '1' from generate_series(1, 1000000);
    insert into holdfast.holdfast_idempotency_record (scope, id, phase, epoch, recorded_at_ms)
      select 'old', i, '', 0, ${Date.now()} from generate_series(1000001, 2000000) as i`)
  const poolWith = (setting: string) =>
    new pg.Pool({ connectionString: url, options: `-c ${setting}` }).on('error', () => {})
  // The server fails any statement of the application that waits 2 s for a lock.
  const [application, deploy] = [poolWith('lock_timeout=2s'), poolWith('statement_timeout=5s')]
  const hf = holdfast(application)
  const orders = hf.topic('orders', { events: { paid: v.number() }, key: () => 'k' })
  const handled: number[] = []
  await hf.worker([orders.consumer('c', { paid: (_tx, n) => handled.push(n) })]).start()
  let [published, isOver] = [0, false]
  const traffic = (async () => {
    for (; !isOver; published++) {
      await hf.once({ scope: 'test', idempotencyKey: `${published}` }, (tx) =>
        orders.publish(tx, 'paid', published),
      )
      await pool.query('select pg_sleep(0.05)')
    }
  })()
  const progress: MigrationProgress[] = []
  const run = () => migrate(postgres(deploy, { schema: 'holdfast' }), NEXT, (one) => progress.push(one))
  const blocked = (name: string) =>
    progress.filter(({ step, state }) => step === name && state === 'blocked').length
  const [backup, report] = [await pool.connect(), await pool.connect()]
  try {
    await report.query('begin isolation level repeatable read; select 1')
    // The migration holds the outbox while it waits for the second table.
    await backup.query('begin; lock holdfast.holdfast_idempotency_record in access share mode')
    const killed = run().catch((error: unknown) => error)
    await expect.poll(() => blocked(`version ${VERSION}`)).toBeGreaterThanOrEqual(3)
    await backup.query('commit')

    await expect
      .poll(() =>
        progress.some(
          ({ step, elapsedMs }) => step !== `version ${VERSION}` && elapsedMs > DEFAULT_TIMEOUT_MS,
        ),
      )
      .toBe(true)
    await expect.poll(async () => (await pool.query(`select ${BUILDER}`)).rowCount).toBe(1)
    // If only its client is killed, a build continues. The next run must wait for it.
    const second = run()
    await expect.poll(() => blocked('index outbox_note')).toBeGreaterThan(0)
    await pool.query(`select pg_terminate_backend(pid) ${BUILDER}`)
    expect(await killed).toMatchObject({ code: 'STORE_UNAVAILABLE' })
    await report.query('commit')
    expect(await second).toEqual(['index outbox_note', 'index idempotency_record_note'])
    expect((await pool.query(VALIDITY)).rows).toEqual([{ valid: true }, { valid: true }])
    expect(await run()).toEqual([])
    expect((await deploy.query('show statement_timeout')).rows).toEqual([{ statement_timeout: '5s' }])

    isOver = true
    await traffic
    await expect.poll(() => handled).toEqual(Array.from({ length: published }, (_, i) => i))
    expect(await holdfast(application).once({ scope: 'test', idempotencyKey: 'restarted' }, () => 1)).toBe(1)
  } finally {
    isOver = true
    for (const client of [backup, report]) client.release(true)
    await hf.close()
    await Promise.all([application.end(), deploy.end()])
  }
})

it.each(['empty', 'migrated'] as const)(
  'prints SQL that upgrades the %s database, and can run again',
  async (contents) => {
    await using database = await freshPool({}, contents)
    const store = postgres(database.pool, { schema: 'holdfast' })
    for (const versions of [NEXT, NEXT, migrations]) {
      await database.pool.query(`begin; ${printMigrations(store, versions)} commit`)
      for (const statement of printMigrations(store, versions, true).split('--> statement-breakpoint'))
        await database.pool.query(statement)
      expect(await migrate(store, NEXT)).toEqual([])
    }
  },
)
