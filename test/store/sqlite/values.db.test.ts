/** A parameter means the same on SQLite as on PostgreSQL, so that a program can move from one to the other. */
import { DatabaseSync } from 'node:sqlite'
import { type OwnTransaction, silentLog, sql } from 'holdfast'
import { holdfast } from 'holdfast/sqlite'
import { describe, expect, it, onTestFinished } from 'vitest'
import { tempFolder } from '#support/files'
import { openSqlite, type SqliteDriver, sqliteDrivers } from '#support/sqlite'
import { sqlite } from '#support/store-engines'
import { freshShop } from '../../api/messages/shop.ts'

const NOON = new Date('2030-01-02T12:00:00.000Z')

/** The type of a column, the expression to store in it, and the text of the stored value. */
const STORED = [
  ['text', sql`${10115}`, '10115'],
  ['text', sql`${-7}`, '-7'],
  ['text', sql`${-0}`, '0'],
  ['text', sql`${Number.MAX_SAFE_INTEGER}`, '9007199254740991'],
  ['text', sql`${1e18}`, '1000000000000000000'],
  ['text', sql`${2n ** 62n + 1n}`, '4611686018427387905'],
  ['text', sql`${0.1}`, '0.1'],
  ['text', sql`${'007'}`, '007'],
  ['text', sql`${''}`, ''],
  ['text', sql`${'Zoë 🙂 "\\'}`, 'Zoë 🙂 "\\'],
  ['text', sql`${null}`, null],
  ['text', sql`'order-' || ${46}`, 'order-46'],
  ['integer', sql`999 * ${85} / ${100}`, '849'],
  ['integer', sql`-7 / ${2}`, '-3'],
  ['integer', sql`7 % ${4}`, '3'],
  ['bigint', sql`${'42'}`, '42'],
  ['bigint', sql`${2n ** 62n + 1n}`, '4611686018427387905'],
  ['bigint', sql`4611686018427387904 + ${1}`, '4611686018427387905'],
  ['double precision', sql`7 / cast(${2} as real)`, '3.5'],
  ['double precision', sql`7.0 / ${2}`, '3.5'],
  ['double precision', sql`${1.25}`, '1.25'],
] as const

/** These types are read back in each database's own form, so the test compares them inside the database. */
const COMPARED = [
  ['boolean', true, sql`value`],
  ['boolean', false, sql`not value`],
  ['timestamptz', NOON, sql`value = ${NOON} and value < ${new Date(NOON.getTime() + 1)}`],
  ['bytea', Uint8Array.of(0, 255), sql`length(value) = 2 and value = ${Buffer.from([0, 255])}`],
  ['text', '10115', sql`value = ${10115}`],
  ['double precision', Infinity, sql`value > ${1e300}`],
] as const

function openFile(driver: SqliteDriver) {
  const folder = tempFolder()
  const store = sqlite({ open: () => openSqlite(folder.file('shop.db'), driver) })
  onTestFinished(() => store.close().finally(folder.remove))
  return store
}

describe.each(['PostgreSQL', ...sqliteDrivers] as const)('on %s', (driver) => {
  it('stores and compares each type of parameter in the same way', async () => {
    const hf = driver === 'PostgreSQL' ? (await freshShop('postgres')).hf : openFile(driver)
    await hf.transaction(async (tx: Pick<OwnTransaction, 'query' | 'execute'>) => {
      let tables = 0
      /** Each value gets a table of its own, because a prepared statement keeps the types of its parameters. */
      async function store(type: string, value: ReturnType<typeof sql>) {
        const table = sql.ident(`sample_${++tables}`)
        await tx.execute(sql`create table ${table} (value ${sql.raw(type)})`)
        await tx.execute(sql`insert into ${table} values (${value})`)
        return table
      }
      const texts = []
      for (const [type, value] of STORED) {
        const table = await store(type, value)
        texts.push((await tx.query(sql`select cast(value as text) as text from ${table}`))[0]?.text)
      }
      expect(texts).toEqual(STORED.map(([, , text]) => text))
      for (const [type, value, condition] of COMPARED) {
        const table = await store(type, sql`${value}`)
        expect(await tx.query(sql`select 1 from ${table} where ${condition}`), type).toHaveLength(1)
      }
    })
  })
})

it.each([
  ['an object', {}, /no objects/],
  ['a promise', Promise.resolve(1), /no objects/],
  ['a function', () => 1, /no objects/],
  ['an invalid date', new Date(Number.NaN), /date is invalid/],
  ['a large bigint', 2n ** 63n, /64 bits/],
])('rejects %s as the first parameter, instead of shifting the others', async (_, value, message) => {
  const { hf } = await freshShop('sqlite')
  await hf.transaction((tx) => tx.execute(sql`create table sale (meta, customer, cents)`))
  await expect(
    hf.transaction((tx) => tx.execute(sql`insert into sale values (${value as never}, ${'ada'}, ${650})`)),
  ).rejects.toMatchObject({ code: 'PAYLOAD_INVALID', message: expect.stringMatching(message) })
  expect(await hf.transaction((tx) => tx.query(sql`select * from sale`))).toEqual([])
})

it.each(['shop.db', ':memory:'])(
  'runs jobs in %s although its connection returns rows as arrays',
  async (name) => {
    const folder = tempFolder()
    onTestFinished(folder.remove)
    const db = new DatabaseSync(name === ':memory:' ? name : folder.file(name), { returnArrays: true })
    const hf = holdfast(db, { log: silentLog })
    onTestFinished(() => hf.close().finally(() => db.close()))
    await hf.migrate()
    const double = hf.job('double', (n: number) => n * 2)
    const job = await double.start(hf, 21)
    await hf.worker([double]).drain()
    expect(await job.result()).toBe(42)
    expect(db.prepare('select 1').all()).toEqual([[1]])
  },
)
