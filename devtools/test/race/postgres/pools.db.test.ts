import { holdfast } from 'holdfast/pg'
import pg from 'pg'
import { expect, it } from 'vitest'
import { freshPool } from '#support/postgres'
import { defineRace, explore } from '../../../src/race/index.ts'

it("finds a lost update on a second pool, even if Holdfast has configured the store's pool", async () => {
  await using db = await freshPool()
  await db.pool.query('create table counter (id int primary key, n int)')
  holdfast(db.pool)
  const second = new pg.Pool({ connectionString: db.url }).on('error', () => {})
  async function increment(): Promise<void> {
    const { rows } = await second.query('select n from counter where id = 1')
    await second.query('update counter set n = $1 where id = 1', [rows[0].n + 1])
  }
  const race = defineRace('two increments', {
    store: db.pool,
    setup: async () => void (await db.pool.query('delete from counter; insert into counter values (1, 0)')),
    tasks: { a: increment, b: increment },
    options: { remedies: false },
  })
  const { finding } = await explore(race).finally(() => second.end())
  expect(finding?.anomaly).toBe('lost update')
})
