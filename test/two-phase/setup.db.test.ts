/** An unusable configuration is rejected at start-up, and the error names the remedy. */

import { holdfast } from 'holdfast/postgres-js'
import { createTwoPhase } from 'holdfast/two-phase'
import pg from 'pg'
import postgresJs from 'postgres'
import { expect, it } from 'vitest'
import { tempFolder } from '#support/files'
import { twoPhaseOn } from '#support/on-store'
import { freshPool } from '#support/postgres'
import { startPostgres } from '#support/postgres-server'
import { openSqlite } from '#support/sqlite'
import { postgres, sqlite } from '#support/store-engines'
import { migrations } from '../../src/migrations/index.ts'
import { migrate } from '../../src/store/migrations/migration-runner.ts'

it('max_prepared_transactions = 0 is rejected by check, and by the first transaction', async () => {
  await using server = await startPostgres({ max_prepared_transactions: '0' })
  await using database = await freshPool()
  const log = postgres(database.pool)
  await migrate(log, migrations)
  const pool = new pg.Pool({ connectionString: server.url })
  const broken = postgres(pool)
  const twoPhase = twoPhaseOn(log, { participants: { log, broken } })
  const refused = {
    code: 'TWO_PHASE_SETUP',
    outcome: 'not-applied',
    message: expect.stringMatching(/participant "broken".*max_prepared_transactions = 0.*restart the server/),
  }
  await expect(twoPhase.check()).rejects.toMatchObject(refused)
  let ran = false
  const running = twoPhase.run([log, broken], async () => {
    ran = true
  })
  await expect(running).rejects.toMatchObject(refused)
  expect(ran).toBe(false)
  await twoPhase.run([log], async (txs) => void (await txs[0].query('select 1')))
  await pool.end()
})

it('a proxy that pools by transaction is rejected; a direct connection is not', async () => {
  await using database = await freshPool()
  const log = postgres(database.pool)
  await migrate(log, migrations)
  await twoPhaseOn(log, { participants: { direct: postgres(await otherPool(database.url)) } }).check()

  const twoPhase = twoPhaseOn(log, {
    participants: { pooled: postgres(transactionPooling(database.pool)) },
  })
  await expect(twoPhase.check()).rejects.toMatchObject({
    code: 'TWO_PHASE_SETUP',
    message: expect.stringMatching(/"pooled".*pools by transaction.*connect to the server itself/),
  })
  await Promise.all(opened.map((pool) => pool.end()))
})

const opened: pg.Pool[] = []
async function otherPool(connectionString: string): Promise<pg.Pool> {
  const pool = new pg.Pool({ connectionString })
  opened.push(pool)
  return pool
}

/** Imitates PgBouncer's transaction mode: a statement outside a transaction uses any free connection. */
function transactionPooling(pool: pg.Pool) {
  const connect = async () => {
    let held: pg.PoolClient | undefined
    return {
      processID: 424_242, // a proxy reports its own id instead of the server's process id
      on: () => {},
      async query(text: string, values?: unknown[]) {
        const client = held ?? (await pool.connect())
        if (/^begin/i.test(text)) held = client
        try {
          return await client.query(text, values)
        } finally {
          if (/^(commit|rollback)/i.test(text)) held = undefined
          if (held === undefined) client.release()
        }
      },
      release: () => {},
    }
  }
  return { connect } as unknown as pg.Pool
}

it('rejects an SQLite log whose commits are not durable', async () => {
  await using database = await freshPool()
  using folder = tempFolder('two-phase')
  await using store = sqlite({ open: () => openSqlite(folder.file('log.db')), synchronous: 'normal' })
  await migrate(store, migrations)
  const twoPhase = twoPhaseOn(store, { participants: { payments: postgres(database.pool) } })
  await expect(twoPhase.check()).rejects.toMatchObject({
    code: 'TWO_PHASE_SETUP',
    message: expect.stringMatching(/synchronous: 'full'/),
  })
})

it('suggests "holdfast migrate" if the tables are missing', async () => {
  await using database = await freshPool()
  const log = postgres(database.pool)
  await expect(twoPhaseOn(log, { participants: { log } }).check()).rejects.toMatchObject({
    code: 'SCHEMA_VERSION_MISMATCH',
    message: expect.stringMatching(/holdfast migrate/),
  })
})

it("createTwoPhase asks for the `pool` option if a participant's library cannot prepare transactions without it", () => {
  const [log, bank] = [holdfast(postgresJs()), holdfast(postgresJs())]
  expect(() => createTwoPhase(log, { bank })).toThrow(/bank cannot prepare.*pool option/)
})
