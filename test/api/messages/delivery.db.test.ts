/** The rules of the outbox and the inbox, each in one short case. guarantees.fault.test.ts has longer ones. */
import { type OwnTransaction, sql } from 'holdfast'
import { createAdmin } from 'holdfast/admin'
import { holdfast as onPg } from 'holdfast/pg'
import { advance, memoryBroker } from 'holdfast/testing'
import pg from 'pg'
import { expect, it, onTestFinished } from 'vitest'
import { endLeases } from '#support/leases'
import { deferred } from '../../../src/core/time/deferred.ts'
import { INTERNALS } from '../../../src/core/validation/private-keys.ts'
import { raiseFloors } from '../../../src/messaging/outbox/floor.ts'
import { HOUR, retry } from '../endings/shop.ts'
import { freshShop, Order, openShop, record } from './shop.ts'

const placed = (tx: OwnTransaction, { id, n }: { id: string; n: number }) => record(tx, `${id}${n}`)

/** A shop whose broker rejects its first batches. `stored` lists the ids of the messages that it has accepted. */
async function refusingShop(refusals: number) {
  const broker = memoryBroker()
  const publish = broker.publish.bind(broker)
  const stored: string[] = []
  let batches = 0
  broker.publish = async (batch, options) => {
    if (++batches <= refusals) return batch.map(() => ({ kind: 'rejected', error: new Error('too large') }))
    stored.push(...batch.map(({ id }) => id))
    return publish(batch, options)
  }
  const { hf, orders } = await freshShop('postgres', { broker: () => broker })
  const place = (id: string) => orders.publish(hf, 'placed', { id: 'a', n: 1 }, { id })
  return { hf, stored, place }
}

it('sends a rejected message again, before the later messages of its key', async () => {
  const { hf, stored, place } = await refusingShop(1)
  const worker = hf.worker([], { relay: { retry: retry(2, HOUR) } })
  await place('first')
  await worker.drain()
  await place('second')
  await advance(worker, 2 * HOUR)
  expect(stored).toEqual(['first', 'second'])
})

it('keeps a message as a dead letter after its last attempt', async () => {
  const { hf, stored, place } = await refusingShop(2)
  await place('first')
  await hf.worker([], { relay: { retry: retry(2) } }).drain()
  expect(stored).toEqual([])
  expect((await createAdmin(hf).deadLetters({}))?.items).toMatchObject([{ attempts: 2 }])
})

it('sends a message that commits after a newer one was sent', async () => {
  const { hf, url, orders, effects } = await freshShop('postgres')
  const pool = new pg.Pool({ connectionString: url })
  const inWeb = onPg(pool).topic('orders', { events: { placed: Order }, key: (order) => order.id })
  const slow = await pool.connect()
  onTestFinished(() => {
    slow.release()
    return pool.end()
  })
  const worker = hf.worker([orders.consumer('c', { placed })])
  await worker.start()
  await slow.query('begin')
  await inWeb.publish(slow, 'placed', { id: 'a', n: 1 })
  await orders.publish(hf, 'placed', { id: 'b', n: 1 })
  await worker.drain()
  expect(await effects()).toEqual(['b1'])

  // Raise the outbox's floor as a worker would, which takes several rounds. It must stay below the
  // uncommitted event.
  const { store } = hf[INTERNALS]
  const [row] = (await slow.query('select name from holdfast.holdfast_outbox')).rows
  for (let round = 0; round < 3; round++)
    await raiseFloors(store, row.name, false, new AbortController().signal)
  const isAboveFloor = 'sequence > (holdfast.holdfast_outbox_floors(name))[partition_no + 1]'
  expect((await slow.query(`select from holdfast.holdfast_outbox where ${isAboveFloor}`)).rowCount).toBe(1)
  await slow.query('commit')
  await worker.drain()
  expect(await effects()).toEqual(['b1', 'a1'])
})

it('handles a duplicated message only once', async () => {
  const { hf, orders, effects } = await freshShop('postgres')
  for (const n of [1, 2]) await orders.publish(hf, 'placed', { id: 'a', n }, { id: 'same' })
  await hf.worker([orders.consumer('c', { placed })]).drain()
  expect(await effects()).toEqual(['a1'])
})

it('rejects the commit of a handler whose partition has a new holder', async () => {
  const { hf, url, orders, effects } = await freshShop('postgres')
  const [isInside, mayCommit] = [deferred<void>(), deferred<void>()]
  async function pause(tx: OwnTransaction): Promise<void> {
    await record(tx, 'zombie')
    isInside.resolve()
    await mayCommit.promise
  }
  await orders.publish(hf, 'placed', { id: 'a', n: 1 })
  const zombie = hf.worker([orders.consumer('c', { placed: pause })])
  await zombie.start()
  await isInside.promise
  const { store } = hf[INTERNALS]
  await store.execute(sql`update ${store.table('lease')} set owner = 'successor', epoch = epoch + 1`)
  mayCommit.resolve()
  await zombie.stop()
  expect(await effects()).toEqual([])

  await endLeases(hf)
  const next = openShop(url)
  await next.hf.worker([next.orders.consumer('c', { placed })]).drain()
  expect(await effects()).toEqual(['a1'])
})
