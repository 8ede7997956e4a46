/**
 * PostgreSQL cancels an autovacuum only for a lock request that has waited for `deadlock_timeout`.
 * @module-tag slow
 */
import pg from 'pg'
import { expect, it, onTestFinished } from 'vitest'
import { startPostgres } from '#support/postgres-server'
import { postgres } from '#support/store-engines'
import { until } from '#support/wait'
import { migrations } from '../../../src/migrations/index.ts'
import type { Migration } from '../../../src/store/migrations/migration.ts'
import { migrate } from '../../../src/store/migrations/migration-runner.ts'
import { printMigrations } from '../../../src/store/migrations/print-migrations.ts'

const JOBS = 'holdfast.holdfast_work'
const after = (earlier: readonly Migration[], statement: string): Migration[] => [
  ...earlier,
  { version: earlier.length + 1, readableFrom: 1, postgres: [statement], sqlite: [] },
]
const WITH_COLUMN = after(migrations, 'alter table @schema@."holdfast_work" add column note text')
const WITHOUT_INDEX = after(WITH_COLUMN, 'drop index @schema@."holdfast_work_parked"')
const WITH_INDEX = after(
  WITHOUT_INDEX,
  'create index concurrently if not exists "holdfast_work_note" on @schema@."holdfast_work" (note)',
)

it('changes the table of jobs during an autovacuum, and blocks no writer while it waits', async () => {
  const server = await startPostgres({ autovacuum_naptime: '1', deadlock_timeout: '3s' })
  const pool = new pg.Pool({ connectionString: server.url }).on('error', () => {})
  onTestFinished(() => pool.end().then(() => server.stop()))
  const store = postgres(pool, { schema: 'holdfast' })
  await migrate(store, migrations)
  // A throttled vacuum simulates the vacuum of a large table.
  await pool.query(`alter table ${JOBS} set (autovacuum_vacuum_cost_delay = 100, autovacuum_vacuum_cost_limit = 1);
    insert into ${JOBS} (id, incarnation, name, phase, started_at_ms) select n, n, 'a', 'completed', 0 from generate_series(1, 20000) as n;
    update ${JOBS} set name = 'b'`)
  const count = async (rows: string) => (await pool.query(`select from ${rows}`)).rowCount
  const vacuumRuns = () => until(() => count(`pg_stat_progress_vacuum where relid = '${JOBS}'::regclass`))
  const migrateAtOnce = (versions: readonly Migration[]) =>
    migrate(store, versions, ({ state }) => expect(state).not.toBe('blocked'))

  await vacuumRuns()
  const printed = pool.query(printMigrations(store, WITH_COLUMN))
  const written = until(() => count('pg_locks where not granted')).then(() =>
    pool.query(`begin; lock table ${JOBS} in row exclusive mode nowait; commit`),
  )
  await Promise.all([printed, written])

  await vacuumRuns()
  expect(await migrateAtOnce(WITHOUT_INDEX)).toEqual([`version ${WITHOUT_INDEX.length}`])

  // A failed build leaves an invalid index, as a killed one does.
  await expect(
    pool.query(`create unique index concurrently holdfast_work_note on ${JOBS} (name)`),
  ).rejects.toThrow()
  await vacuumRuns()
  expect(await migrateAtOnce(WITH_INDEX)).toEqual([`version ${WITH_INDEX.length}`, 'index work_note'])
})
