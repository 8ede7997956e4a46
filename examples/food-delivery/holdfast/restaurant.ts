import { sql } from 'holdfast'
import {
  createTicket,
  decideTicket,
  logSale,
  returnPortions,
  safeChecks,
  type TicketChecks,
} from '../business/kitchen.ts'
import type { HoldfastService } from './context.ts'
import { startCooks } from './cooks.ts'
import { menuRoutes } from './menu-routes.ts'
import { defineTopics, QUICK_RETRY } from './topics.ts'
import type { Mechanism } from './without.ts'

/** The restaurant service: manages the menu and the stock, and accepts or refuses orders. */
export const restaurant: HoldfastService = (hf, without) => {
  const { orders, answers } = defineTopics(hf)
  const checks = checksWithout(without, safeChecks(hf))
  const tickets = orders.consumer(
    'restaurant',
    {
      async placed(tx, order) {
        await createTicket(tx, order)
        tx.afterCommit(() => cooks.wake())
      },
      async cancelled(tx, { orderId, returnStock }) {
        if (returnStock && (await returnPortions(tx, orderId)))
          await answers.publish(tx, 'returned', { orderId })
      },
    },
    QUICK_RETRY,
  )

  const cooks = startCooks(hf, async (tx, ticket, seenPortions) => {
    const answer = await decideTicket(tx, ticket, seenPortions, checks)
    if (answer !== undefined) await answers.publish(tx, answer, { orderId: ticket.order_id })
  })

  return { work: [tickets], routes: menuRoutes(hf), inFlight: cooks.inFlight, stop: cooks.stop }
}

function checksWithout(mechanism: Mechanism | undefined, safe: TicketChecks): TicketChecks {
  if (mechanism === 'lock') return { ...safe, portionsLeft: async (_tx, _dish, seen) => seen }
  if (mechanism === 'version') {
    return {
      ...safe,
      async sell(tx, ticket) {
        await tx.execute(sql`update menu set last_order = ${ticket.order_id} where dish = ${ticket.dish}`)
        await logSale(tx, ticket)
        return true
      },
    }
  }
  return safe
}
