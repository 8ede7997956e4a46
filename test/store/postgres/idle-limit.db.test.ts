import { holdfast } from 'holdfast/pg'
import pg from 'pg'
import { expect, it, onTestFinished } from 'vitest'
import { freshDatabase } from '#support/postgres'
import { internalsOf } from '../../../src/api/internals.ts'

const SHOW = "select current_setting('idle_in_transaction_session_timeout') as value"

async function open(options: pg.PoolConfig = {}) {
  const { url, drop } = await freshDatabase('migrated')
  const pool = new pg.Pool({ connectionString: url, ...options })
  const hf = holdfast(pool)
  onTestFinished(() =>
    hf
      .close()
      .then(() => pool.end())
      .then(drop),
  )
  return { hf, pool, store: internalsOf('test', hf).store }
}

it.each([
  [0, '5s', '31s'],
  [60_000, '5s', '31s'],
  [8_000, '5s', '8s'],
  [700, '700ms', '700ms'],
])(
  "if the session's idle-in-transaction timeout is %i ms, internal transactions use %s and application callbacks use %s",
  async (ms, own, callback) => {
    const { hf, store } = await open({ idle_in_transaction_session_timeout: ms })
    expect(await store.transaction((tx) => tx.query(SHOW))).toEqual([{ value: own }])
    expect((await hf.transaction((tx) => tx.query(SHOW))).rows).toEqual([{ value: callback }])
    expect((await hf.transaction((tx) => tx.query(`${SHOW} where $1`, [true]))).rows).toEqual([
      { value: callback },
    ])
  },
)

it('the idle timeout applies only to the current transaction, and a callback can still begin with SET TRANSACTION', async () => {
  const { hf, pool } = await open()
  await hf.transaction((tx) => tx.query('set transaction isolation level serializable'))
  expect((await pool.query(SHOW)).rows).toEqual([{ value: '0' }])
})

it('sets tcp_user_timeout for each transaction, so that a client that stops reading also times out', async () => {
  const { hf, store, pool } = await open()
  await hf.migrate()
  const show = "select current_setting('tcp_user_timeout') as value"
  expect(await store.transaction((tx) => tx.query(show))).toEqual([{ value: '5000' }])
  expect((await hf.transaction((tx) => tx.query(show))).rows).toEqual([{ value: '31000' }])
  expect((await pool.query(show)).rows).toEqual([{ value: '0' }])
})
