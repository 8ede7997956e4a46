import { and, eq, gte, sql } from 'drizzle-orm'
import { HoldfastError } from 'holdfast'
import { hf } from './database.js'
import { type NewOrder, type Order, Paid } from './order.js'
import { charge, refund } from './payments.js'
import { orders, reports, shows, tickets } from './schema.js'

const events = hf.topic('orders', { events: { paid: Paid }, key: (order) => order.id })

const issueTickets = events.consumer('tickets', {
  // Writes through `tx` take effect once. `db` would write outside the transaction.
  async paid(tx, { id, seats }) {
    await tx.insert(tickets).values(Array.from({ length: seats }, () => ({ orderId: id })))
    await tx.update(orders).set({ state: 'issued' }).where(eq(orders.id, id))
  },
})

const checkout = hf.saga('checkout', async (s, { id, show, seats, card }: Order) => {
  await s.transaction(
    'reserve',
    async (tx) => {
      const { rowCount } = await tx
        .update(shows)
        .set({ seats: sql`${shows.seats} - ${seats}` })
        .where(and(eq(shows.id, show), gte(shows.seats, seats)))
      if (rowCount === 0) throw new HoldfastError('STEP_REFUSED', { reason: 'sold_out' })
    },
    {
      compensate: (tx) =>
        tx
          .update(shows)
          .set({ seats: sql`${shows.seats} + ${seats}` })
          .where(eq(shows.id, show)),
    },
  )
  await s.step('charge', ({ idempotencyKey }) => charge(card, idempotencyKey), {
    compensate: ({ stepIdempotencyKey }) => refund(stepIdempotencyKey),
  })
  await s.transaction('confirm', (tx) => events.publish(tx, 'paid', { id, seats }))
})

const nightly = hf.cron('report', '0 3 * * *', async (tx, day) => {
  await tx.insert(reports).values({ day, tickets: await tx.$count(tickets) })
})

export const placeOrder = (user: string, key: string, input: NewOrder) =>
  hf.once({ scope: user, idempotencyKey: key, input }, async (tx) => {
    const [order] = await tx.insert(orders).values({ show: input.show, seats: input.seats }).returning()
    await checkout.start(tx, { ...input, id: order.id }, { id: order.id })
    return order
  })

export const worker = hf.worker([checkout, issueTickets, nightly])
