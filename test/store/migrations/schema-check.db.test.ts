import { holdfast, silentLog } from 'holdfast'
import { createLocks } from 'holdfast/lock'
import { holdfast as onPg } from 'holdfast/pg'
import * as v from 'valibot'
import { expect, it, onTestFinished } from 'vitest'
import { freshHoldfast } from '#support/fresh-holdfast'
import { freshPool } from '#support/postgres'
import { inThisRun, storeKinds } from '#support/stores'
import { SCHEMA_VERSION } from '../../../src/store/transaction/schema-check.ts'

const ORDERS = { events: { paid: v.string() }, key: (id: string) => id }
const REFUSED = { code: 'SCHEMA_VERSION_MISMATCH', details: { found: 99, needed: SCHEMA_VERSION } }

it.each(inThisRun(storeKinds))('rejects every write to tables that are too new on %s', async (kind) => {
  await using db = await freshHoldfast(kind)
  const prefix = kind === 'postgres' ? 'holdfast.holdfast' : 'holdfast'
  await db.query(`update ${prefix}_schema set version = 99, readable_from = 99`)
  const hf = holdfast(db.url, { log: silentLog })
  onTestFinished(() => hf.close())
  const [orders, checkout] = [hf.topic('orders', ORDERS), hf.saga('checkout', async () => {})]
  const writes = [
    () => hf.transaction((tx) => orders.publish(tx, 'paid', 'a')),
    () => hf.transaction((tx) => checkout.start(tx, undefined)),
    () => checkout.start(hf, undefined),
    () => hf.once({ scope: 'test', idempotencyKey: 'k' }, () => 1),
    () => createLocks(hf).withLock('l', async () => {}),
    () => hf.worker([]).drain(),
  ]
  for (const write of writes) await expect(write()).rejects.toMatchObject(REFUSED)
  await expect(hf.transaction((tx) => orders.publish(tx, 'paid', 'a').catch(() => {}))).rejects.toThrow()
  for (const table of ['outbox', 'work', 'idempotency_record', 'lock', 'lease'])
    expect(await hf.transaction((tx) => tx.query(`select * from ${prefix}_${table}`))).toEqual([])

  await db.query(`update ${prefix}_schema set readable_from = 1`)
  for (const write of writes) await write()
})

it("checks the schema version in the application's own transaction, without a second connection", async () => {
  await using database = await freshPool({ max: 1 }, 'migrated')
  const orders = onPg(database.pool).topic('orders', ORDERS)
  const client = await database.pool.connect()
  try {
    await client.query('update holdfast.holdfast_schema set version = 99, readable_from = 99')
    await client.query('begin')
    await expect(orders.publish(client, 'paid', 'a')).rejects.toMatchObject(REFUSED)
    await expect(client.query('commit')).rejects.toThrow()
    expect((await client.query('select from holdfast.holdfast_outbox')).rowCount).toBe(0)
  } finally {
    client.release()
  }
})
