import { Inject, Injectable } from '@nestjs/common'
import { HoldfastError } from 'holdfast'
import { HOLDFAST } from 'holdfast/nestjs'
import type { Hf } from './holdfast'
import { type NewOrder, type Order, Paid } from './order'
import { charge, refund } from './payments'
import { TicketsService } from './tickets.service'

/** `HoldfastModule` finds the definitions in these fields, and runs them. */
@Injectable()
export class ShopService {
  readonly issueTickets
  readonly checkout
  readonly nightly

  constructor(
    @Inject(HOLDFAST) private readonly hf: Hf,
    tickets: TicketsService,
  ) {
    const events = hf.topic('orders', { events: { paid: Paid }, key: (order) => order.id })

    this.issueTickets = events.consumer('tickets', {
      async paid(tx, { id, seats }) {
        await tickets.issue(id, seats)
        await tx.order.update({ where: { id }, data: { state: 'issued' } })
      },
    })

    this.checkout = hf.saga('checkout', async (s, { id, show, seats, card }: Order) => {
      await s.transaction(
        'reserve',
        async (tx) => {
          const { count } = await tx.show.updateMany({
            where: { id: show, seats: { gte: seats } },
            data: { seats: { decrement: seats } },
          })
          if (count === 0) throw new HoldfastError('STEP_REFUSED', { reason: 'sold_out' })
        },
        {
          compensate: (tx) => tx.show.update({ where: { id: show }, data: { seats: { increment: seats } } }),
        },
      )
      await s.step('charge', ({ idempotencyKey }) => charge(card, idempotencyKey), {
        compensate: ({ stepIdempotencyKey }) => refund(stepIdempotencyKey),
      })
      await s.transaction('confirm', (tx) => events.publish(tx, 'paid', { id, seats }))
    })

    this.nightly = hf.cron('report', '0 3 * * *', async (tx, day) => {
      await tx.report.create({ data: { day, tickets: await tx.ticket.count() } })
    })
  }

  placeOrder(user: string, key: string, input: NewOrder) {
    return this.hf.once({ scope: user, idempotencyKey: key, input }, async (tx) => {
      const order = await tx.order.create({ data: { show: input.show, seats: input.seats } })
      await this.checkout.start(tx, { ...input, id: order.id }, { id: order.id })
      return order
    })
  }
}
