import { silentLog } from 'holdfast'
import pg from 'pg'
import { expect, it } from 'vitest'
import { freshHoldfast } from '#support/fresh-holdfast'
import { deferred } from '../../../src/core/time/deferred.ts'

it('repeats a transaction that the store has lost while its saga was in memory', async () => {
  await using db = await freshHoldfast('postgres')
  const outside = new pg.Pool({ connectionString: db.url }).on('error', () => {})
  await using _outside = { [Symbol.asyncDispose]: () => outside.end() }
  await db.query('create table effects (name text)')
  let hasGoneBack = false
  const order = db.hf.saga('order', async (s) => {
    const write = (name: string) =>
      s.transaction(name, async (tx) => void (await tx.query(`insert into effects values ('${name}')`)))
    await write('reserve')
    await s.step('wait', async () => {
      if (!hasGoneBack) await outside.query('delete from effects; delete from holdfast.holdfast_work_call')
      hasGoneBack = true
    })
    await write('ship')
  })
  const handle = await order.start(db.hf, undefined)
  await db.hf.worker([order]).start()
  await handle.result()
  expect(await db.query('select name from effects order by name')).toEqual([
    { name: 'reserve' },
    { name: 'ship' },
  ])
})

it.each([
  ['another runner now holds the saga with the same epoch', "holder = 'next'"],
  ['its runner has claimed the saga again', 'epoch = epoch + 1'],
])("rejects a saga's transaction if %s", async (_, change) => {
  await using db = await freshHoldfast('postgres', { log: silentLog })
  const outside = new pg.Pool({ connectionString: db.url }).on('error', () => {})
  await using _outside = { [Symbol.asyncDispose]: () => outside.end() }
  await db.query('create table effects (name text)')
  const replaced = deferred<void>()
  const order = db.hf.saga('order', (s) =>
    s.transaction('reserve', async (tx) => {
      await tx.query("insert into effects values ('reserve')")
      await outside.query(`update holdfast.holdfast_work set ${change}`)
      replaced.resolve()
    }),
  )
  await order.start(db.hf, undefined)
  const worker = db.hf.worker([order])
  await worker.start()
  await replaced.promise
  await worker.stop()
  expect(await db.query('select name from effects')).toEqual([])
})

it("rejects a saga's transaction once its lease is revoked, even before the saga is released", async () => {
  await using db = await freshHoldfast('postgres', { log: silentLog })
  const outside = new pg.Pool({ connectionString: db.url }).on('error', () => {})
  await using _outside = { [Symbol.asyncDispose]: () => outside.end() }
  await db.query('create table effects (name text)')
  const revoked = deferred<void>()
  const order = db.hf.saga('order', (s) =>
    s.transaction('reserve', async (tx) => {
      await tx.query("insert into effects values ('reserve')")
      await outside.query('update holdfast.holdfast_lease set epoch = epoch + 1')
      revoked.resolve()
    }),
  )
  await order.start(db.hf, undefined)
  const worker = db.hf.worker([order])
  await worker.start()
  await revoked.promise
  await worker.stop()
  expect(await db.query('select name from effects')).toEqual([])
})

it("no other worker can claim a job between its transaction's ownership check and the COMMIT", async () => {
  await using db = await freshHoldfast('postgres', { log: silentLog })
  const outside = new pg.Client({ connectionString: db.url })
  await outside.connect()
  await using _outside = { [Symbol.asyncDispose]: () => outside.end() }
  await outside.query(`create table effects (name text);
    create function pause() returns trigger language plpgsql as 'begin perform pg_advisory_xact_lock(7); return null; end';
    create constraint trigger pause after insert on effects initially deferred for each row execute function pause();
    select pg_advisory_lock(7)`)
  const credit = db.hf.job('credit', async (_, { transaction }) => {
    await transaction('credit', async (tx) => void (await tx.query("insert into effects values ('credit')")))
  })
  const handle = await credit.start(db.hf, undefined)
  await db.hf.worker([credit]).start()
  const paused = "select from pg_stat_activity where datname = current_database() and wait_event = 'advisory'"
  await expect.poll(async () => (await outside.query(paused)).rowCount).toBe(1)
  const free = await outside.query('select from holdfast.holdfast_work for no key update skip locked')
  await outside.query('select pg_advisory_unlock(7)')
  await handle.result()
  expect(free.rowCount).toBe(0)
})
