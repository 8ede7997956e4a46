import { replyToSaga, sagaHandler } from 'holdfast'
import { createTicket, decideTicket, safeChecks, withdrawTicket } from '../business/kitchen.ts'
import { startCooks } from '../holdfast/cooks.ts'
import { menuRoutes } from '../holdfast/menu-routes.ts'
import { QUICK_RETRY } from '../holdfast/topics.ts'
import type { SagaService } from './context.ts'
import { defineCommands } from './topics.ts'

/** The restaurant service: manages the menu and the stock, and receives orders as messages from sagas. */
export const restaurant: SagaService = (hf) => {
  const kitchen = defineCommands(hf).tickets.consumer(
    'restaurant',
    {
      create: sagaHandler(hf, async (tx, order, { replyTo }) => {
        await createTicket(tx, order, replyTo)
        tx.afterCommit(() => cooks.wake())
      }),
      withdraw: sagaHandler(hf, (tx, { orderId }) => withdrawTicket(tx, orderId)),
    },
    QUICK_RETRY,
  )

  // A cook replies after the message handler has finished, so the ticket stores the address of the waiting
  // step.
  const cooks = startCooks(hf, async (tx, ticket, seenPortions) => {
    const kind = await decideTicket(tx, ticket, seenPortions, safeChecks(hf))
    if (kind !== undefined) await replyToSaga(hf, tx, ticket.asked_by ?? undefined, { kind })
  })

  return { work: [kitchen], routes: menuRoutes(hf), inFlight: cooks.inFlight, stop: cooks.stop }
}
