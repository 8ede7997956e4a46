/** The first statement on the `tx` of `pg` shares a round trip with BEGIN. */
import { holdfast } from 'holdfast/pg'
import pg from 'pg'
import { afterEach, beforeEach, expect, it, vi } from 'vitest'
import { freshPool } from '#support/postgres'

const INSERT = 'insert into item (id) values ($1)'

let database: Awaited<ReturnType<typeof freshPool>>
let hf: ReturnType<typeof holdfast>
const ids = async () =>
  (await database.pool.query('select id from item order by id')).rows.map(({ id }) => id)

beforeEach(async () => {
  database = await freshPool({ max: 1 })
  hf = holdfast(database.pool)
  await hf.migrate()
  await database.pool.query('create table item (id int primary key)')
  await hf.transaction((tx) => tx.query({ name: 'insert', text: INSERT, values: [0] }))
})

afterEach(async () => {
  vi.restoreAllMocks()
  await hf.close()
  await database.drop()
})

it('needs two round trips for a transaction with one statement', async () => {
  const query = vi.spyOn(pg.Client.prototype, 'query')
  const result = await hf.transaction((tx) => tx.query(`${INSERT} returning id`, [1]))
  expect(result).toMatchObject({ command: 'INSERT', rowCount: 1, rows: [{ id: 1 }] })
  expect(query).toHaveBeenCalledTimes(2)
})

it.each([
  ['an SQL string with parameters', [INSERT, [1]]],
  ['a named statement', [{ name: 'insert', text: INSERT, values: [1] }]],
  ['a query object with extra options', [{ text: INSERT, values: [1], rowMode: 'array' }]],
  ['an SQL string without parameters', ['insert into item values (1)']],
])('rolls back the first statement of a failed transaction if it is %s', async (_, given) => {
  const failed = hf.transaction(async (tx) => {
    await tx.query(...(given as [string]))
    throw new Error('undo')
  })
  await expect(failed).rejects.toThrow('undo')
  expect(await ids()).toEqual([0])
})

it("throws the driver's original error if the first statement of a transaction fails", async () => {
  const failed = hf.transaction(async (tx) => {
    await expect(tx.query(INSERT, [0])).rejects.toBeInstanceOf(pg.DatabaseError)
  })
  await expect(failed).rejects.toMatchObject({ code: 'TRANSACTION_ABORTED' })
})

it.each([
  ['a value that it cannot send', { text: INSERT, values: [{ big: 1n }] }],
  ['a name that another statement has', { name: 'insert', text: 'select $1::int', values: [1] }],
])(
  'keeps later statements inside the transaction if the driver rejects the first statement for %s',
  async (_, refused) => {
    const run = (id: number, end: () => void) =>
      hf.transaction(async (tx) => {
        await expect(tx.query(refused as pg.QueryConfig)).rejects.toThrow()
        await tx.query(INSERT, [id])
        end()
      })
    await run(1, () => {})
    await expect(run(2, () => expect.unreachable('undo'))).rejects.toThrow('undo')
    expect(await ids()).toEqual([0, 1])
  },
)

it.each(['commit', 'select 1; end', '-- ends at a carriage return\rcommit'])(
  'rejects the statement %j, which would end the transaction inside its callback',
  async (text) => {
    const failed = hf.transaction(async (tx) => {
      await tx.query(INSERT, [1])
      await tx.query(text)
    })
    await expect(failed).rejects.toThrow('tx ends when its callback returns or throws')
    expect(await ids()).toEqual([0])
  },
)
