/** Causes every kind of problem that the studio shows. It runs real code instead of faking rows. */

import { drizzle } from 'drizzle-orm/node-postgres'
import { pgTable, text } from 'drizzle-orm/pg-core'
import { HoldfastError, sql } from 'holdfast'
import { holdfast } from 'holdfast/drizzle'
import { failpoints } from 'holdfast/internal/testing'
import pg from 'pg'
import { z } from 'zod'
import { createOutbox, startConsumer } from '#support/message-engines'
import { hfOn, locksOn, startReplication, twoPhaseOn } from '#support/on-store'
import { until } from '#support/wait'
import { internalsOf } from '../../src/api/internals.ts'
import { createReplica } from '../../src/api/replica.ts'
import { checkSchema } from '../../src/core/validation/standard-schema.ts'
import { defineCollection } from '../../src/replication/replica/collection.ts'
import type { Store } from '../../src/store/store.ts'
import { openHoldfast } from '../food-delivery/shared/open-holdfast.ts'
import { type Fault, openShop, type Shop } from './shop.ts'

export type BadNight = Awaited<ReturnType<typeof startBadNight>>
type AtStop = (stop: () => Promise<unknown>) => void

/** `url` must name an empty database and a user who may create databases. The workers run until `stop`. */
export async function startBadNight(url: string) {
  const shop = await openShop(url)
  const stops: (() => Promise<unknown>)[] = [shop.close]
  const atStop: AtStop = (stop) => stops.unshift(stop)
  const createDatabase = async (name: string) => {
    const admin = new pg.Pool({ connectionString: url })
    await admin.query(`create database ${name}`).finally(() => admin.end())
    const address = new URL(name, url).href
    const hf = await openHoldfast({ kind: 'postgres', url: address })
    atStop(hf.close)
    return { hf, store: internalsOf('example', hf).store, url: address }
  }
  const [bank, paris] = [await createDatabase('bank'), await createDatabase('paris')]

  await leavePayoutInDoubt(shop.store, bank.store, atStop)
  await holdLocks(shop.store, atStop)
  await createConflicts(shop, paris.store, atStop)
  const orders = await placeOrders(shop)
  await sendReceipts(shop, orders.delivered, atStop)
  await failInLibraries(url, orders.delivered, atStop)
  await requestRefunds(shop, orders.delivered.slice(0, 2))
  return {
    hf: shop.hf,
    store: shop.store,
    bank,
    orders,
    async stop() {
      for (const stop of stops) await stop()
    },
  }
}

async function placeOrders({ store, place }: Shop) {
  const withoutCourier = await place(3)
  await untilRows(store, 3, 'holdfast.holdfast_dead_letter')
  await store.transaction((tx) => tx.execute("insert into courier values ('kim', 0, 0), ('noor', 0, 0)"))

  let hasExpired = true
  const trackingFails =
    (word: string): Fault =>
    (service, request) => {
      if (!hasExpired || service !== 'delivery' || !request.includes(`"says":"${word}"`)) return undefined
      // Nothing listens on this port. `final` spares the visitor the wait for all retries.
      return fetch('http://127.0.0.1:2/').catch((error) =>
        Promise.reject(Object.assign(error, { final: true })),
      )
    }
  // Without Retry-After, these sagas would often be in an attempt when someone looks for them.
  const bankIsDown: Fault = (service, request) =>
    service === 'payment' && !request.includes('compensate')
      ? new Response(null, { status: 503, headers: { 'retry-after': '3600' } })
      : undefined

  const orders = {
    withoutCourier,
    delivered: await place(12),
    stuckAfterPivot: await place(5, { fault: trackingFails('delivered') }),
    stuckCompensating: await place(1, { customer: 'broke', fault: trackingFails('cancelled') }),
    retrying: await place(2, { fault: bankIsDown }),
  }
  await untilRows(store, 6, "holdfast.holdfast_work where state = 'stuck'")
  await untilRows(store, 12, "orders where status = 'delivered'")
  hasExpired = false
  return orders
}

/** Publishes totals as strings, which the mailer's schema rejects. Also fills an outbox that has no relay. */
async function sendReceipts({ store, outbox, broker }: Shop, orderIds: string[], atStop: AtStop) {
  const Receipt = z.object({ orderId: z.string(), totalCents: z.number() })
  const mailer = startConsumer(store, {
    broker,
    topic: 'receipts',
    group: 'mailer',
    async handler(_tx, { payload }) {
      try {
        await checkSchema('message of receipts', Receipt, payload)
      } catch (cause) {
        throw new HoldfastError('MESSAGE_INVALID', { reason: (cause as Error).message }, { cause })
      }
    },
  })
  atStop(() => mailer.stop())
  const analytics = createOutbox(store, { name: 'analytics' })
  await store.transaction(async (tx) => {
    for (let number = 460; number < 1000; number++) {
      const orderId = `order-${number}`
      await outbox.publish(tx, {
        topic: 'receipts',
        key: orderId,
        payload: { orderId, totalCents: '25.00', email: 'ada@example.com' },
      })
    }
    for (const orderId of orderIds)
      await analytics.publish(tx, { topic: 'sales', key: orderId, payload: { orderId } })
  })
  // This outbox has the longest lag of the night.
  await store.execute(
    "update holdfast.holdfast_outbox set published_at_ms = published_at_ms - 3600000 where name = 'analytics'",
  )
  await untilRows(store, 540, "holdfast.holdfast_dead_letter where topic = 'receipts'")
}

/** A deploy has come before its migration: Drizzle violates a constraint, and `pg` misses a column. */
async function failInLibraries(url: string, orderIds: string[], atStop: AtStop) {
  const pool = new pg.Pool({ connectionString: url })
  const hf = holdfast(drizzle(pool))
  atStop(() => hf.close().then(() => pool.end()))
  await pool.query('create table loyalty (email text, tier text not null)')
  const loyalty = pgTable('loyalty', { email: text('email') })
  const retry = { maxAttempts: 1 }
  const award = hf.saga('award-points', (s, email: string) =>
    s.transaction('award', (tx) => tx.insert(loyalty).values({ email }), { retry }),
  )
  const survey = hf.saga('send-survey', (s, id: string) =>
    s.step('read', () => pool.query('select language from orders where id = $1', [id]), { retry }),
  )
  await hf.worker([award, survey]).start()
  for (const [index, id] of orderIds.entries()) {
    await award.run(`guest${index}@example.com`).catch(() => {})
    if (index < 4) await survey.run(id).catch(() => {})
  }
}

async function requestRefunds({ hf }: Shop, orderIds: string[]) {
  const review = hf.saga('review-refund', (s, _: { orderId: string }) => s.receive('approval'))
  await hf.worker([review]).start()
  for (const [index, orderId] of orderIds.entries())
    await review.start(hf, { orderId }, { id: `refund-${index + 1}` })
}

async function holdLocks(store: Store, atStop: AtStop) {
  const locks = locksOn(store, { owner: 'back-office' })
  atStop(() => locks.close())
  // Nothing here acquires a lost lock again. With the default, a pause of the process for seven seconds could remove all three.
  const held = { ttlMs: 900_000 }
  await locks.acquire('menu-import', held)
  await locks.acquire('daily-settlement', held)
  await locks.acquireShared('price-list', held)
}

/**
 * Leaves a two-phase transaction undecided. Its coordinator hangs after the bank's database has prepared the
 * transaction, and no recovery runs.
 */
async function leavePayoutInDoubt(shop: Store, bank: Store, atStop: AtStop) {
  await bank.transaction((tx) => tx.execute('create table payout (courier text, cents integer)'))
  const twoPhase = twoPhaseOn(shop, { participants: { shop, bank }, owner: 'payouts' })
  const hang = failpoints.arm('two-phase.decided', 'pause', { times: 1 })
  const payout = twoPhase.run([shop, bank], async ([atShop, atBank]) => {
    await atShop.execute(sql`update courier set earned_cents = 0 where id = 'kim'`)
    await atBank.execute(sql`insert into payout values ('kim', 4250)`)
  })
  await Promise.race([hang.reached, payout])
  atStop(() => {
    hang.disarm()
    return Promise.allSettled([payout])
  })
}

/** Creates replication conflicts: two sites change the same records before they are connected. */
async function createConflicts({ store: berlin, broker }: Shop, paris: Store, atStop: AtStop) {
  const collections = {
    cart: defineCollection<string[]>({ merge: 'multi-value' }),
    dish: defineCollection<{ priceCents: number }>({ merge: 'last-writer-wins' }),
  }
  const write = async (store: Store, id: string, item: string, priceCents: number) => {
    const replica = createReplica(hfOn(store), { id, members: ['berlin', 'paris'], collections })
    await store.transaction(async (tx) => {
      await replica.put(tx, 'cart', 'ada', ['ramen', item])
      await replica.put(tx, 'dish', 'gyoza', { priceCents })
    })
    return replica
  }
  for (const replica of [
    await write(berlin, 'berlin', 'gyoza', 650),
    await write(paris, 'paris', 'mochi', 700),
  ]) {
    const running = startReplication(replica, { broker })
    atStop(() => running.stop())
  }
  await untilRows(berlin, 2, 'holdfast.holdfast_replica_conflict')
}

function untilRows(store: Store, count: number, from: string) {
  return until(async () => (await store.query(`select 1 from ${from}`)).length >= count, {
    what: `${count} rows in ${from}`,
    intervalMs: 100,
  })
}
