/** If a search finds several differences, it reports the most serious first and fits on one screen. */
import { afterAll, beforeAll, expect, it } from 'vitest'
import { type FreshPool, freshPool, inTransaction } from '#support/postgres'
import { defineRace, explore, renderReport } from '../../../src/race/index.ts'

let db: FreshPool
beforeAll(async () => {
  db = await freshPool()
  await db.pool.query(
    `create table account (id int primary key, balance int); create table visit (n int);
     create table wide (id int primary key, ${Array.from({ length: 40 }, (_, n) => `column_with_a_long_name_${n} int default 0`).join()})`,
  )
})
afterAll(() => db.drop())

const setup = (on: { query(text: string): unknown }) =>
  on.query(
    'delete from visit; delete from account; insert into account values (1, 100), (2, 100); delete from wide; insert into wide values (1)',
  )

it('continues past a difference in returned values and finds the lost update', async () => {
  const pay = async () => {
    const { rows } = await db.pool.query('select count(*)::int as n from visit')
    await db.pool.query('insert into visit values (1)')
    const { rows: accounts } = await db.pool.query('select balance from account where id = 1')
    await db.pool.query('update account set balance = $1 where id = 1', [accounts[0].balance - 10])
    return rows[0].n
  }
  const report = await explore(defineRace('pay', { store: db.pool, setup, tasks: { a: pay, b: pay } }), {
    remedies: false,
  })
  expect(renderReport(report)).toMatch(/^pay: account 1: balance is 90 instead of 80/)
  expect(report.others.map(({ harm }) => harm)).toContain('body')
}, 30_000)

it('identifies the stale read among many statements, in a report of at most 40 lines', async () => {
  const change = (by: number) => () =>
    inTransaction(db.pool, async (client) => {
      for (let n = 0; n < 6; n++) await client.query('select * from wide where id = $1', [1])
      const { rows } = await client.query('select balance from account where id = $1', [2])
      for (let n = 0; n < 6; n++) await client.query('select * from wide where id = $1', [1])
      await client.query('update account set balance = $1 where id = $2', [rows[0].balance + by, 2])
    })
  const tasks = { ten: change(10), twenty: change(20) }
  const report = await explore(defineRace('wide', { store: db.pool, setup, tasks }), { remedies: false })
  const text = renderReport(report)
  expect(text).toMatch(
    /^wide: account 2: balance is 110 instead of 130\n {2}LOST UPDATE: ten acts on the data it read at step 8/,
  )
  expect(report.finding?.steps[7]?.text).toContain('select balance')
  expect(text.split('\n').length).toBeLessThanOrEqual(40)
  expect(renderReport(report, { full: true }).split('\n').length).toBeGreaterThan(200)
}, 30_000)
