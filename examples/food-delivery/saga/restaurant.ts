// @ts-nocheck until this service moves to the front door
import { createParticipant, MESSAGE_HEADERS, replyToSaga } from 'holdfast/legacy'
import { createTicket, decideTicket, withdrawTicket } from '../business/kitchen.ts'
import type { Order } from '../business/orders.ts'
import { startCooks } from '../holdfast/cooks.ts'
import { menuRoutes } from '../holdfast/menu-routes.ts'
import type { SagaService } from './context.ts'
import { performMessage } from './message-step.ts'
import { participantWithout } from './without.ts'

/** The restaurant service: manages the menu and the stock, and receives orders as messages from sagas. */
export const restaurant: SagaService = (context) => {
  const { store, outbox, without, on } = context
  const participant = participantWithout(without, createParticipant(store))
  on<Order>('tickets', 'restaurant', (tx, message) =>
    performMessage(participant, tx, message, async ({ phase, step }) => {
      if (phase === 'compensate') return withdrawTicket(tx, message.payload.orderId)
      await createTicket(tx, message.payload, step)
      tx.afterCommit(() => cooks.wake())
    }),
  )

  // A cook replies after the message handler has finished, so the ticket stores the name of the waiting step.
  const cooks = startCooks(context, async (tx, ticket, seenPortions) => {
    const kind = await decideTicket(tx, ticket, seenPortions)
    if (kind === undefined) return
    const headers = {
      [MESSAGE_HEADERS.saga]: ticket.order_id,
      [MESSAGE_HEADERS.step]: String(ticket.asked_by),
    }
    await replyToSaga(tx, outbox, { headers }, { topic: 'answers', payload: { kind } })
  })

  return { routes: menuRoutes(context), inFlight: cooks.inFlight, stop: cooks.stop }
}
