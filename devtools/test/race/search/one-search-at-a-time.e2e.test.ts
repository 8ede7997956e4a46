/** Tests concurrent searches, in one process and in several processes. */
import { afterAll, beforeAll, expect, it } from 'vitest'
import { type FreshPool, freshPool } from '#support/postgres'
import { assertSerializable, defineRace, explore } from '../../../src/race/index.ts'
import { claimDatabase } from '../../../src/race/postgres/claim-database.ts'
import { openControl } from '../../../src/race/postgres/pg-control-connection.ts'

let db: FreshPool
beforeAll(async () => {
  db = await freshPool()
  await db.pool.query('create table shared (n int)')
})
afterAll(() => db.drop())

/** All of these races use the same row, so concurrent searches would disturb each other. */
const additions = (name: string, statement: string) => {
  const add = (n: number) => async () => {
    await db.pool.query(statement, [n])
    await db.pool.query(statement, [n])
  }
  return defineRace(name, {
    store: db.pool,
    setup: (on) => on.query('delete from shared; insert into shared values (0)'),
    tasks: { a: add(1), b: add(2) },
  })
}

it('runs the searches of one process one at a time', async () => {
  const names = ['one', 'two', 'three']
  const reports = await Promise.all(
    names.map((name) => explore(additions(name, 'update shared set n = n + $1'), { remedies: false })),
  )
  expect(reports.map(({ name, ok }) => [name, ok])).toEqual(names.map((name) => [name, true]))
})

it('waits while another process searches the database, and throws RACE_BUSY after the timeout', async () => {
  const control = await openControl(db.pool as unknown as Parameters<typeof openControl>[0])
  await claimDatabase('theirs', control, 1_000)
  const mine = additions('mine', 'update shared set n = n + $1')
  await expect(explore(mine, { seconds: 0.2 })).rejects.toMatchObject({
    code: 'RACE_BUSY',
    message: expect.stringContaining('another process has been running a search'),
  })
  const waiting = explore(mine, { remedies: false })
  await control.end()
  expect((await waiting).ok).toBe(true)
})

it('rejects a search that is started inside a task', async () => {
  const inner = additions('inner', 'update shared set n = n + $1')
  const outer = defineRace('outer', { store: db.pool, tasks: { a: () => explore(inner), b: () => 1 } })
  expect((await explore(outer)).failing).toMatchObject([
    { task: 'a', error: expect.stringContaining('a search cannot be started from inside a task') },
  ])
})

it("reports a race within the test's timeout, even if trying remedies would take longer", async () => {
  const slow = additions('slow', 'update shared set n = (select n from shared) + $1')
  const add = (n: number) => async () => {
    const { rows } = await db.pool.query('select n from shared')
    await db.pool.query('update shared set n = $1', [rows[0].n + n])
  }
  const definition = {
    ...slow.definition,
    setup: (on: { query(text: string): unknown }) =>
      on.query('delete from shared; insert into shared values (0); select pg_sleep(0.05)'),
    tasks: { a: add(1), b: add(2) },
  }
  await expect(assertSerializable(defineRace('slow', definition))).rejects.toMatchObject({
    code: 'RACE_FOUND',
    message: expect.stringContaining('shared: n is 1 instead of 3'),
  })
}, 5_000)
