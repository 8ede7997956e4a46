/** A report must claim only what the search has observed, and point to the responsible source lines. */
import { readFileSync } from 'node:fs'
import Knex from 'knex'
import { afterAll, beforeAll, expect, it, onTestFinished } from 'vitest'
import { type FreshPool, freshPool, inTransaction } from '#support/postgres'
import { defineRace, explore, type RaceOptions, renderReport } from '../../src/race/index.ts'
import { recommended } from '../../src/race/report/remedy-result.ts'

let db: FreshPool
beforeAll(async () => {
  db = await freshPool()
  await db.pool.query('create table item (id int primary key, stock int)')
})
afterAll(() => db.drop())

function search(a: () => unknown, b = a, options: RaceOptions = {}) {
  const setup = (on: { query(text: string): unknown }) =>
    on.query('delete from item; insert into item values (1, 3), (2, 3)')
  return explore(defineRace('test', { store: db.pool, setup, tasks: { a, b } }), {
    schedules: 400,
    ...options,
  })
}

const take = () => db.pool.query('update item set stock = stock - 1 where id = 1')

it.each([
  ['an advisory lock', 'select pg_advisory_lock(7)', 'select pg_advisory_unlock(7)'],
  ['an advisory lock', 'select pg_try_advisory_lock(7)', 'select pg_advisory_unlock_all()'],
  ['the setting app.tenant', `set app.tenant = 'a'`, 'reset app.tenant'],
  ['the setting app.tenant', `select set_config('app.tenant', 'a', false)`, 'reset all'],
])('reports %s that is left on a pooled connection by "%s"', async (state, acquire, release) => {
  const guarded = async (on: Pick<FreshPool['pool'], 'query'>) => {
    await on.query(acquire)
    await on.query('update item set stock = stock - 1 where id = 1')
    await on.query(release)
  }
  const { finding } = await search(() => guarded(db.pool))
  expect(finding).toMatchObject({
    anomaly: 'session state left',
    explanation: expect.stringContaining(state),
  })
  expect(finding?.steps[0]?.location?.source).toBe('await on.query(acquire)')

  const onOneClient = async () => {
    const client = await db.pool.connect()
    await guarded(client).finally(() => client.release())
  }
  expect(await search(onOneClient, onOneClient, { schedules: 20 })).toMatchObject({ ok: true, notes: [] })
})

it('reports only a note if a task changes a setting and uses it before releasing the connection', async () => {
  const task = () =>
    inTransaction(db.pool, (on) => on.query(`set app.tenant = 'a'`).then(() => on.query('select 1')))
  const report = await search(task, task, { schedules: 20 })
  expect(report.ok).toBe(true)
  expect(renderReport(report)).toContain('a returned a connection to its pool with the setting app.tenant')
})

it('applies remedies under Knex, which has its own pool, and names the lines that call it', async () => {
  const knex = Knex({ client: 'pg', connection: db.url })
  onTestFinished(() => knex.destroy())
  const { finding } = await search(async () => {
    const item = await knex('item').where({ id: 1 }).first()
    await knex('item')
      .where({ id: 1 })
      .update({ stock: item.stock - 1 })
  })
  const results = Object.fromEntries(finding?.remedies.map(({ remedy, result }) => [remedy, result]) ?? [])
  expect(results).toMatchObject({ 'row lock': 'removes', serializable: 'removes' })
  const { file = '', line = 0 } = finding?.steps.find(({ reads }) => reads.length > 0)?.location ?? {}
  expect(readFileSync(file, 'utf8').split('\n')[line - 1]).toContain('.first()')
})

it('retries a deadlock that the task turns into status 500', async () => {
  const move = (from: number, to: number) => () =>
    inTransaction(db.pool, async (on) => {
      await on.query('update item set stock = stock - 1 where id = $1', [from])
      await on.query('update item set stock = stock + 1 where id = $1', [to])
    }).then(
      () => ({ status: 200 }),
      () => ({ status: 500 }),
    )
  const { finding } = await search(move(1, 2), move(2, 1))
  expect(finding?.remedies).toContainEqual(expect.objectContaining({ remedy: 'retry', result: 'removes' }))
  expect(finding?.steps.find(({ waitedFor }) => waitedFor)?.location?.source).toContain('stock + 1')
})

it('does not report a value that occasionally varies in serial runs too', async () => {
  // The search learns which values vary from the first five runs, so keep the value constant in those.
  let calls = 0
  const rare = async () => {
    await take()
    await take()
    calls += 1
    return {
      status: calls > 5 && calls % 3 === 0 ? 429 : 200,
      group: calls > 5 && calls % 3 === 0 ? 'b' : 'a',
    }
  }
  const report = await search(rare, () => take().then(() => {}), { schedules: 30 })
  expect(report).toMatchObject({ finding: undefined, coverage: { unrepeated: 0 } })
})

it('does not confirm a finding if the outcome changes with every replay', async () => {
  let [active, overlaps] = [0, 0]
  const task = async () => {
    active += 1
    await take()
    const stock = active > 1 ? 100 + ++overlaps : 0
    await db.pool.query('update item set stock = stock + $1 where id = 2', [stock])
    active -= 1
  }
  const report = await search(task, task, { schedules: 10 })
  expect(report.finding).toBeUndefined()
  expect(report.coverage.unrepeated).toBeGreaterThan(0)
})

it('does not recommend a remedy that failed its trial', () => {
  const advice = [
    { remedy: 'serializable', text: 'SERIALIZABLE' },
    { remedy: 'row lock', text: 'a lock' },
  ] as const
  const [serializable, lock] = advice.map(
    ({ remedy }) =>
      ({
        remedy,
        result: 'does not remove',
        how: '',
        schedules: 9,
        anomaly: undefined,
        explanation: '',
      }) as const,
  )
  expect(recommended(advice, [serializable as never])).toBe('a lock (serializable alone did not remove it)')
  expect(recommended(advice, [serializable, lock] as never)).toMatch(/^a change that makes/)
})
