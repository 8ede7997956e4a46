/** PostgreSQL keeps a plan for each prepared statement on each connection, so their number must stay small. */
import { setTimeout as sleep } from 'node:timers/promises'
import { createAdmin } from 'holdfast/admin'
import { createLocks, updateVersioned } from 'holdfast/lock'
import { holdfast } from 'holdfast/pg'
import pg from 'pg'
import { expect, it, onTestFinished } from 'vitest'
import { z } from 'zod'
import { freshDatabase } from '#support/postgres'
import { until } from '#support/wait'

const range = (length: number) => Array.from({ length }, (_, n) => n)

async function open() {
  const database = await freshDatabase('migrated')
  const pool = new pg.Pool({ connectionString: database.url, idleTimeoutMillis: 0 })
  const hf = holdfast(pool)
  onTestFinished(async () => {
    await hf.close()
    await pool.end()
    await database.drop()
  })
  /** Returns the different texts that the pool's connections have prepared. Stop all work first. */
  async function prepared(): Promise<string[]> {
    const clients = await Promise.all(range(pool.totalCount).map(() => pool.connect()))
    const texts = new Set<string>()
    for (const client of clients) {
      for (const row of (await client.query('select statement from pg_prepared_statements')).rows)
        texts.add(row.statement)
      client.release()
    }
    return [...texts]
  }
  return { hf, pool, prepared }
}

it('prepares few statements for a mix of requests, events, sagas, jobs and locks', async () => {
  const ORDERS = 300
  const { hf, prepared } = await open()
  let calls = 0
  const call = async (n: number): Promise<void> => {
    await sleep((n * 7 + calls) % 20)
    calls += 1
  }
  const mail = hf.job('mail', call)
  const sync = hf.job('sync', call, { key: (n) => `customer-${n % 50}`, concurrencyPerKey: 1 })
  const checkout = hf.saga('checkout', async (s, n: number) => {
    for (const name of ['reserve', 'charge']) await s.step(name, () => call(n))
    if (n % 4 === 0) await s.child('mail', mail, n)
    else await s.transaction('mail', async (tx) => void (await mail.start(tx, n)))
  })
  const orders = hf.topic('orders', { events: { placed: z.number() }, key: (n) => String(n) })
  const consumer = orders.consumer('crm', { placed: (tx, n) => sync.start(tx, n) })
  const locks = createLocks(hf)
  const worker = hf.worker([checkout, mail, sync, consumer])
  await worker.start()
  const waiting = range(ORDERS).values()
  async function placeOrders(): Promise<void> {
    for (const n of waiting) {
      await hf.once({ scope: 'order', idempotencyKey: String(n) }, (tx) => orders.publish(tx, 'placed', n))
      await locks.withLock(`order-${n}`, () => checkout.run(n, { id: `order-${n}` }))
    }
  }
  await Promise.all(range(16).map(placeOrders))
  await until(() => calls >= 4 * ORDERS)
  await worker.stop()

  expect(calls).toBe(4 * ORDERS)
  const texts = await prepared()
  // Which batches occur depends on the timing, so these limits leave room for all that this workload can form.
  expect(texts.filter((text) => text.includes('as lease_epoch')).length).toBeLessThanOrEqual(45)
  expect(texts.length).toBeLessThanOrEqual(140)
})

// This test needs a process of its own, because a process prepares at most 1,000 texts for all of its stores.
it('prepares 100 shapes of versioned updates, and 100 more statements after migrations', async () => {
  const { hf, pool, prepared } = await open()
  const names = [...'abcdefg']
  await pool.query(
    `create table dish as select 1 as id, 1 as version, ${names.map((name) => `0 as ${name}`)}`,
  )
  let version = '1'
  async function saveEachShape(): Promise<number> {
    for (const shape of range(127)) {
      const changed = names.filter((_, bit) => (shape + 1) & (1 << bit))
      for (const value of [1, null, 2, 3, 4, 5, 6, 7]) {
        const changes = Object.fromEntries(changed.map((name) => [name, value]))
        version = await updateVersioned(hf, 'dish', { id: 1 }, version, changes)
      }
    }
    return (await prepared()).filter((text) => text.includes('"dish"')).length
  }
  const counts = [await saveEachShape()]
  for (const type of ['bigint', 'smallint']) {
    await pool.query(`alter table dish alter id type ${type}`)
    counts.push(await saveEachShape())
  }
  expect(counts).toEqual([100, 200, 200])
})

it('prepares no statement for each number of sagas that an erasure finds', async () => {
  const { hf, prepared } = await open()
  const saga = hf.saga('order', async (_, _customer: string) => {}, { key: (customer) => customer })
  for (const count of [2, 3, 4])
    await saga.startMany(
      hf,
      range(count).map(() => ({ input: `customer-${count}` })),
    )
  await hf.worker([saga]).drain()
  const erase = (workKey: string) =>
    createAdmin(hf).run({ action: 'data.erase', filter: { workKey } }, { actor: 'ann' })
  await erase('customer-2')
  const before = await prepared()
  await erase('customer-3')
  await erase('customer-4')
  expect(await prepared()).toHaveLength(before.length)
})
