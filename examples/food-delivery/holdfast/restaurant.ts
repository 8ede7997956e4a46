import { sql } from 'holdfast/legacy'
import {
  createTicket,
  decideTicket,
  logSale,
  returnPortions,
  safeChecks,
  type TicketChecks,
} from '../business/kitchen.ts'
import type { OrderEvent } from '../shared/domain.ts'
import type { HoldfastService } from './context.ts'
import { startCooks } from './cooks.ts'
import { menuRoutes } from './menu-routes.ts'
import type { Mechanism } from './without.ts'

/** The restaurant service: manages the menu and the stock, and accepts or refuses orders. */
export const restaurant: HoldfastService = (context) => {
  const { publish, on, without } = context
  const checks = checksWithout(without)
  on<OrderEvent>('orders', 'restaurant', async (tx, event) => {
    const { orderId } = event
    if (event.kind === 'placed') {
      await createTicket(tx, event)
      tx.afterCommit(() => cooks.wake())
    } else if (event.returnStock && (await returnPortions(tx, orderId))) {
      await publish(tx, 'answers', { kind: 'returned', orderId })
    }
  })

  const cooks = startCooks(context, async (tx, ticket, seenPortions) => {
    const answer = await decideTicket(tx, ticket, seenPortions, checks)
    if (answer !== undefined) await publish(tx, 'answers', { kind: answer, orderId: ticket.order_id })
  })

  return { routes: menuRoutes(context), inFlight: cooks.inFlight, stop: cooks.stop }
}

function checksWithout(mechanism: Mechanism | undefined): TicketChecks {
  if (mechanism === 'lock') return { ...safeChecks, portionsLeft: async (_tx, _dish, seen) => seen }
  if (mechanism === 'version') {
    return {
      ...safeChecks,
      async sell(tx, ticket) {
        await tx.execute(sql`update menu set last_order = ${ticket.order_id} where dish = ${ticket.dish}`)
        await logSale(tx, ticket)
        return true
      },
    }
  }
  return safeChecks
}
