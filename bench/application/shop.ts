/** An application that uses requests, events, sagas, jobs, a schedule and a lock in one process. */
import { setTimeout as sleep } from 'node:timers/promises'
import { createLocks } from 'holdfast/lock'
import { holdfast } from 'holdfast/pg'
import type pg from 'pg'
import { benchTopic } from '../lib/topic.ts'

const JOB_KINDS = 20
const CUSTOMERS = 500

/** Each order inserts one row into `effect` for each of these. */
export const EFFECTS = ['request', 'lock', 'event', 'job', 'child job', 'child saga', 'saga'] as const

interface Task {
  readonly order: number
  readonly effect: (typeof EFFECTS)[number]
}

export async function openShop(pool: pg.Pool) {
  const hf = holdfast(pool)
  await hf.migrate()
  await pool.query(`
    create table effect (order_no integer, name text);
    create table tick (at timestamptz default clock_timestamp())`)
  const locks = createLocks(hf)
  const orders = benchTopic(hf, 'orders')

  // Every fifth kind runs one job per customer at a time, because such kinds need other statements.
  const perCustomer = { key: ({ order }: Task) => customerOf(order), concurrencyPerKey: 1 }
  const jobs = Array.from({ length: JOB_KINDS }, (_, kind) =>
    hf.job(
      `job-${kind}`,
      async (task: Task, { transaction }) => {
        await callService()
        await transaction('save', (tx) => write(tx, task))
      },
      kind % 5 === 0 ? perCustomer : {},
    ),
  )
  const jobFor = (n: number) => jobs[n % JOB_KINDS] as (typeof jobs)[number]

  const shipping = hf.saga('shipping', async (s, order: number) => {
    await s.step('book', callService)
    await s.transaction('save', (tx) => write(tx, { order, effect: 'child saga' }))
  })
  const checkout = hf.saga('checkout', async (s, order: number) => {
    await s.step('reserve', callService)
    await s.step('charge', callService)
    await Promise.all([
      s.child('ship', shipping, order),
      s.child('invoice', jobFor(order), { order, effect: 'child job' }),
    ])
    await s.transaction('confirm', (tx) => write(tx, { order, effect: 'saga' }))
  })
  const consumer = orders.consumer('fulfilment', {
    async sent(tx, { value }) {
      const order = Number(value)
      await write(tx, { order, effect: 'event' })
      await jobFor(7 * order + 3).start(tx, { order, effect: 'job' })
    },
  })
  const everySecond = hf.cron('report', '* * * * * *', async (tx) => {
    await tx.query('insert into tick default values')
  })
  await hf.worker([consumer, checkout, shipping, everySecond, ...jobs]).start()

  return {
    close: () => hf.close(),
    /** Handles a customer's request, and returns the handle of the saga that it has started. */
    async placeOrder(order: number) {
      const customer = customerOf(order)
      await hf.once({ scope: 'order', idempotencyKey: String(order) }, async (tx) => {
        await write(tx, { order, effect: 'request' })
        await orders.publish(tx, 'sent', { key: customer, value: order })
      })
      await locks.withLock(customer, () => write(pool, { order, effect: 'lock' }))
      return checkout.start(hf, order, { id: `order-${order}` })
    },
  }
}

const customerOf = (order: number) => `customer-${order % CUSTOMERS}`
const callService = () => sleep(Math.random() * 20)

async function write(on: Pick<pg.ClientBase, 'query'>, { order, effect }: Task): Promise<void> {
  await on.query('insert into effect (order_no, name) values ($1, $2)', [order, effect])
}
