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
import { migrate } from '../../../src/store/migrations/migration-runner.ts'
import {
  concurrentIndex,
  type Migration,
  printMigrations,
} from '../../../src/store/migrations/migration-sql.ts'

const JOBS = 'holdfast.holdfast_work'
const after = (earlier: readonly Migration[], next: Pick<Migration, 'statements' | 'outside'>) => [
  ...earlier,
  { version: earlier.length + 1, readableFrom: 1, ...next },
]
const WITH_COLUMN = after(migrations, {
  statements: ({ table }) => [`alter table ${table('work')} add column note text`],
})
const WITHOUT_INDEX = after(WITH_COLUMN, {
  statements: ({ nameOf }) => [`drop index ${nameOf('work_parked')}`],
})
const WITH_INDEX = after(WITHOUT_INDEX, {
  statements: () => [],
  outside: (names) => [concurrentIndex(names, { name: 'work_note', on: 'work', definition: '(note)' })],
})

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
  expect(await migrateAtOnce(WITHOUT_INDEX)).toEqual(['version 3'])

  // A failed build leaves an invalid index, as a killed one does.
  await expect(
    pool.query(`create unique index concurrently holdfast_work_note on ${JOBS} (name)`),
  ).rejects.toThrow()
  await vacuumRuns()
  expect(await migrateAtOnce(WITH_INDEX)).toEqual(['version 4', 'index work_note'])
})
