import { silentLog } from 'holdfast'
import pg from 'pg'
import { expect, it } from 'vitest'
import { freshHoldfast } from '#support/fresh-holdfast'
import { deferred } from '../../../src/core/time/deferred.ts'

it('repeats a transaction that the store has lost while its saga was in memory', async () => {
  await using db = await freshHoldfast('postgres')
  const outside = new pg.Pool({ connectionString: db.url })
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

it('refuses the transaction of a saga if another holder has its epoch', async () => {
  await using db = await freshHoldfast('postgres', { log: silentLog })
  const outside = new pg.Pool({ connectionString: db.url })
  await using _outside = { [Symbol.asyncDispose]: () => outside.end() }
  await db.query('create table effects (name text)')
  const replaced = deferred<void>()
  const order = db.hf.saga('order', (s) =>
    s.transaction('reserve', async (tx) => {
      await tx.query("insert into effects values ('reserve')")
      await outside.query("update holdfast.holdfast_work set holder = 'next'")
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
