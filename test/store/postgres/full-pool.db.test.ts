import { once } from 'node:events'
import type pg from 'pg'
import { expect, it, vi } from 'vitest'
import { freshPool } from '#support/postgres'
import { postgres } from '#support/store-engines'
import { LONG_WAIT_MS } from '#support/time/limits'
import { until } from '#support/wait'
import { sql } from '../../../src/store/sql/sql.ts'

const URGENT = { urgent: true }
const PID = sql`select pg_backend_pid() as pid`

/** Creates a pool of size 1 and checks out its connection, so that the pool is exhausted. */
async function fullPool(options: pg.PoolConfig = {}) {
  const database = await freshPool({ ...options, max: 1 })
  const { pool } = database
  const held = await pool.connect()
  let isHeld = true
  function release(): void {
    if (isHeld) held.release()
    isHeld = false
  }
  function end(): Promise<void> {
    release()
    return database.drop()
  }
  return { pool, held, release, store: postgres(pool), [Symbol.asyncDispose]: end }
}

it('if the pool is full, all stores share one extra connection for statements with `urgent: true`', async () => {
  await using full = await fullPool()
  const rows = await Promise.all(
    Array.from({ length: 12 }, () => postgres(full.pool).autocommit(PID, URGENT)),
  )
  expect(new Set(rows.flat().map(({ pid }) => pid)).size).toBe(1)
  expect(full.pool).toMatchObject({ totalCount: 1, waitingCount: 1 })
})

it("opens the extra connection with the pool's options and listeners", async () => {
  await using full = await fullPool({ application_name: 'shop' })
  full.pool.on('connect', (client) => void client.query('set search_path = tenant'))
  const settings = sql`select current_setting('application_name') as name, current_setting('search_path') as path`
  expect(await full.store.autocommit(settings, URGENT)).toEqual([{ name: 'shop', path: 'tenant' }])
})

it('rolls back a prepared transaction whose locks block all pooled connections', async () => {
  await using full = await fullPool()
  await full.held.query('create table t (n integer primary key)')
  await full.held.query("begin; insert into t values (1); prepare transaction 'full-pool'")
  const waiting = full.held.query('insert into t values (1)')
  expect(await full.store.prepared?.rollback('full-pool')).toBe('done')
  await waiting
})

it('uses a pooled connection that becomes free while the extra connection is busy', async () => {
  await using full = await fullPool()
  await full.store.transaction(async () => {
    await expect(full.store.autocommit(PID, { ...URGENT, timeoutMs: 20 })).rejects.toMatchObject({
      code: 'TRANSACTION_TIMEOUT',
    })
    const second = full.store.autocommit(PID, URGENT)
    full.release()
    expect(await second).toHaveLength(1)
  }, URGENT)
})

it('reports the error if neither the pool nor the server has a connection', async () => {
  await using full = await fullPool()
  Object.assign(full.pool.options, {
    connectionString: 'postgres://127.0.0.1:1/none',
    connectionTimeoutMillis: 50,
  })
  await expect(full.store.autocommit(PID, URGENT)).rejects.toMatchObject({
    code: 'STORE_UNAVAILABLE',
    outcome: 'not-applied',
  })
})

it('replaces the extra connection after the server has closed it', async () => {
  await using full = await fullPool()
  const [first] = await full.store.autocommit(PID, URGENT)
  const removed = new Promise((resolve) => full.pool.once('remove', resolve))
  await full.held.query('select pg_terminate_backend($1)', [first?.pid])
  await removed
  expect(await full.store.autocommit(PID, URGENT)).not.toEqual([first])
})

it('closes the extra connection when the store closes', async () => {
  await using full = await fullPool()
  const [first] = await full.store.autocommit(PID, URGENT)
  await full.store.close()
  expect(await postgres(full.pool).autocommit(PID, URGENT)).not.toEqual([first])
  await until(
    async () =>
      (await full.held.query('select from pg_stat_activity where pid = $1', [first?.pid])).rowCount === 0,
  )
})

it('does not bypass a connect method of the application', async () => {
  await using full = await fullPool()
  const pool = Object.create(full.pool, { connect: { value: () => Promise.reject(new Error('no tenant')) } })
  await expect(postgres(pool).autocommit(PID, URGENT)).rejects.toMatchObject({
    cause: { message: 'no tenant' },
  })
})

it('does not bypass a connect method that is replaced later', async () => {
  await using full = await fullPool()
  Object.assign(full.pool, { connect: () => Promise.reject(new Error('no tenant')) })
  await expect(full.store.autocommit(PID, URGENT)).rejects.toMatchObject({ cause: { message: 'no tenant' } })
})

it('retries if the extra connection is refused', async () => {
  await using full = await fullPool()
  Object.assign(full.pool.options, { onConnect: vi.fn().mockRejectedValueOnce(new Error('refused')) })
  expect(await full.store.autocommit(PID, { ...URGENT, timeoutMs: LONG_WAIT_MS })).toHaveLength(1)
})

it('closes the extra connection when the pool becomes empty', async () => {
  await using full = await fullPool({ maxUses: 3 })
  const opened = once(full.pool, 'connect')
  await full.store.autocommit(PID, URGENT)
  const end = vi.spyOn((await opened)[0], 'end')
  full.release()
  const removed = once(full.pool, 'remove')
  await full.pool.query('select 1')
  await removed
  expect(end).toHaveBeenCalled()
})
