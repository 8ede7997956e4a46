import { expect, it } from 'vitest'
import { freshPool } from '#support/postgres'
import { postgres } from '#support/store-engines'
import { sql } from '../../../src/store/sql/sql.ts'

it('reports a single statement on a read-only connection as not applied, and replaces the connection', async () => {
  await using database = await freshPool({ max: 1 })
  await database.pool.query('create table t (n integer); set default_transaction_read_only = on')
  const insert = () => postgres(database.pool).autocommit(sql`insert into t values (1)`)
  await expect(insert()).rejects.toMatchObject({ code: 'STORE_UNAVAILABLE', outcome: 'not-applied' })
  await insert()
  expect((await database.pool.query('select n from t')).rows).toEqual([{ n: 1 }])
})

it.each([
  ['replaces', () => Promise.reject(new Error('could not save'))],
  ['catches', () => {}],
])('replaces a read-only connection if the application %s the error', async (_, onError) => {
  await using database = await freshPool({ max: 1 })
  await database.pool.query('create table t (n integer); set default_transaction_read_only = on')
  const store = postgres(database.pool)
  const insert = sql`insert into t values (1)`
  await Promise.allSettled([
    store.transaction((tx) => tx.transaction((inner) => inner.execute(insert)).catch(onError)),
  ])
  expect(await store.execute(insert)).toBe(1)
})
