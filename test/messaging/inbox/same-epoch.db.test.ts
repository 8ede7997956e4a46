import { silentLog } from 'holdfast'
import pg from 'pg'
import * as v from 'valibot'
import { expect, it } from 'vitest'
import { freshHoldfast } from '#support/fresh-holdfast'
import { deferred } from '../../../src/core/time/deferred.ts'

it("rejects a handler's commit if its lease has a new owner with the same epoch", async () => {
  await using db = await freshHoldfast('postgres', { log: silentLog })
  const outside = new pg.Pool({ connectionString: db.url }).on('error', () => {})
  await using _outside = { [Symbol.asyncDispose]: () => outside.end() }
  await db.query('create table handled (id integer)')
  const orders = db.hf.topic('orders', { events: { placed: v.number() }, key: String })
  const replaced = deferred<void>()
  const consumer = orders.consumer('billing', {
    async placed(tx) {
      await tx.query('insert into handled values (1)')
      await outside.query("update holdfast.holdfast_lease set owner = 'next'")
      replaced.resolve()
    },
  })
  await db.hf.transaction((tx) => orders.publish(tx, 'placed', 1))
  const worker = db.hf.worker([consumer])
  await worker.start()
  await replaced.promise
  await worker.stop()
  expect(await db.query('select id from handled')).toEqual([])
})
