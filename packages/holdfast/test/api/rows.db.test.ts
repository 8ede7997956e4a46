/** The row functions promise only the types that they have checked. */
import { drizzle } from 'drizzle-orm/node-postgres'
import { integer, pgTable, text } from 'drizzle-orm/pg-core'
import type { Holdfast, OwnTransaction } from 'holdfast'
import { holdfast } from 'holdfast/drizzle'
import { lockRows, mergeVersioned, readVersioned, updateVersioned } from 'holdfast/lock'
import pg from 'pg'
import { afterAll, beforeAll, beforeEach, expect, expectTypeOf, it } from 'vitest'
import { z } from 'zod'
import { freshDatabase } from '#support/postgres'

const account = pgTable('account', {
  id: text().primaryKey(),
  balanceCents: integer('balance_cents').notNull(),
})
const ADA = { id: 'ada' }
const AS_IN_ORM = { schema: z.object({ balanceCents: z.number() }) }
const AS_STORED = { schema: z.object({ balance_cents: z.number().nonnegative() }) }

const connect = (on: pg.Pool) => holdfast(drizzle(on))
let database: Awaited<ReturnType<typeof freshDatabase>>
let pool: pg.Pool
let hf: ReturnType<typeof connect>
const stored = async () => (await pool.query('select balance_cents from account')).rows[0].balance_cents

beforeAll(async () => {
  database = await freshDatabase()
  pool = new pg.Pool({ connectionString: database.url })
  hf = connect(pool)
  await pool.query(
    'create table account (id text primary key, balance_cents integer not null, version bigint not null)',
  )
})
beforeEach(() => pool.query("delete from account; insert into account values ('ada', 100, 9007199254740993)"))
afterAll(async () => {
  await hf.close()
  await pool.end()
  await database.drop()
})

it('refuses a row that does not fit its schema', async () => {
  for (const read of [
    () => hf.transaction((tx) => lockRows(hf, tx, 'account', ADA, AS_IN_ORM)),
    () => readVersioned(hf, 'account', ADA, AS_IN_ORM),
    () => mergeVersioned(hf, 'account', ADA, () => expect.unreachable(), AS_IN_ORM),
  ])
    await expect(read()).rejects.toMatchObject({
      code: 'PAYLOAD_INVALID',
      message: expect.stringContaining('balanceCents'),
    })
})

it('returns the output of the schema, also of an asynchronous one', async () => {
  const schema = AS_STORED.schema.transform(async (row) => row.balance_cents / 100)
  const rows = await hf.transaction((tx) => lockRows(hf, tx, 'account', ADA, { schema }))
  expectTypeOf(rows).toEqualTypeOf<number[]>()
  expect(rows).toEqual([1])
  expect((await readVersioned(hf, 'account', ADA, { schema }))?.row).toBe(1)
})

it('commits no merge whose result does not fit the schema, even if the error is caught', async () => {
  const overdraw = hf.transaction((tx) =>
    mergeVersioned(
      hf,
      tx,
      'account',
      ADA,
      (row) => ({ balance_cents: row.balance_cents - 500 }),
      AS_STORED,
    ).catch(() => {}),
  )
  await expect(overdraw).rejects.toMatchObject({ outcome: 'not-applied' })
  expect(await stored()).toBe(100)
})

it.each<[string, (version: unknown) => string]>([
  ['JSON', (version) => JSON.parse(JSON.stringify({ version })).version],
  ['a form', (version) => new URLSearchParams(`version=${version}`).get('version') as string],
])('accepts a version that has been in %s, once', async (_, send) => {
  const version = send((await readVersioned(hf, 'account', ADA))?.version)
  const save = (cents: number) => updateVersioned(hf, 'account', ADA, version, { balance_cents: cents })
  expect(await save(1)).toBe('9007199254740994')
  const conflict = await save(2).catch((error) => error)
  expect(JSON.parse(JSON.stringify(conflict.details))).toMatchObject({
    expected: version,
    actual: '9007199254740994',
  })
  expect(await stored()).toBe(1)
})

it.each([null, undefined, '', 'undefined', '1e3', 2 ** 53, new Date()])(
  'refuses the version %o',
  async (version) => {
    await expect(
      updateVersioned(hf, 'account', ADA, version as never, { balance_cents: 1 }),
    ).rejects.toMatchObject({ code: 'CONFIG_INVALID' })
    expect(await stored()).toBe(100)
  },
)

/** Compiled, and never run. */
void ((own: Holdfast<OwnTransaction>) => {
  type Account = typeof account.$inferSelect
  void hf.transaction(async (tx) => {
    expectTypeOf(await lockRows(hf, tx, 'account', ADA)).toEqualTypeOf<Record<string, unknown>[]>()
    // @ts-expect-error: a row type cannot be asserted
    await lockRows<Account>(hf, tx, 'account', ADA)
    // @ts-expect-error: nor is it inferred from the variable
    const _rows: Account[] = await lockRows(hf, tx, 'account', ADA)
    // @ts-expect-error: a row type cannot be asserted
    await readVersioned<Account>(hf, 'account', ADA)
    // @ts-expect-error: nor is it inferred from the callback
    await mergeVersioned(hf, tx, 'account', ADA, (row: Account) => ({ balance_cents: row.balanceCents }))
    // @ts-expect-error: a pool is not a transaction of Drizzle
    await lockRows(hf, pool, 'account', ADA, AS_STORED)
    // @ts-expect-error: a pool is not a transaction of Drizzle
    await readVersioned(hf, pool, 'account', ADA, AS_STORED)
    // @ts-expect-error: the lock would end at once
    await lockRows(hf, hf, 'account', ADA)
  })
  void own.transaction(async (tx) => {
    // @ts-expect-error: a row type cannot be asserted
    await tx.query<Account>('select * from account')
    // @ts-expect-error: a row type cannot be asserted
    await tx.lockRows<Account>('account', ADA)
  })
})
