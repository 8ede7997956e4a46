import { HoldfastError } from 'holdfast'
import { hf } from './database.js'
import { type NewOrder, type Order, Paid } from './order.js'
import { charge, refund } from './payments.js'

const events = hf.topic('orders', { events: { paid: Paid }, key: (order) => order.id })

const issueTickets = events.consumer('tickets', {
  // Writes through `tx` take effect once. `prisma` would write outside the transaction.
  async paid(tx, { id, seats }) {
    await tx.ticket.createMany({ data: Array.from({ length: seats }, () => ({ orderId: id })) })
    await tx.order.update({ where: { id }, data: { state: 'issued' } })
  },
})

const checkout = hf.saga('checkout', async (s, { id, show, seats, card }: Order) => {
  await s.transaction(
    'reserve',
    async (tx) => {
      const { count } = await tx.show.updateMany({
        where: { id: show, seats: { gte: seats } },
        data: { seats: { decrement: seats } },
      })
      if (count === 0) throw new HoldfastError('STEP_REFUSED', { reason: 'sold_out' })
    },
    { compensate: (tx) => tx.show.update({ where: { id: show }, data: { seats: { increment: seats } } }) },
  )
  await s.step('charge', ({ key }) => charge(card, key), { compensate: ({ key }) => refund(key) })
  await s.transaction('confirm', (tx) => events.publish(tx, 'paid', { id, seats }))
})

const nightly = hf.cron('report', '0 3 * * *', async (tx, day) => {
  await tx.report.create({ data: { day, tickets: await tx.ticket.count() } })
})

export const placeOrder = (user: string, key: string, input: NewOrder) =>
  hf.once({ scope: user, key, input }, async (tx) => {
    const order = await tx.order.create({ data: { show: input.show, seats: input.seats } })
    await checkout.start(tx, { ...input, id: order.id }, { id: order.id })
    return order
  })

export const worker = hf.worker([checkout, issueTickets, nightly])
