import { defineSagaReplies, sql } from 'holdfast'
import { orderRoutes } from '../holdfast/order-routes.ts'
import type { SagaService } from './context.ts'
import { placeOrderSaga } from './place-order.ts'

/** The order service: accepts orders and runs a saga for each order. */
export const order: SagaService = (hf, faults) => {
  const replies = defineSagaReplies(hf, 'answers')
  const placeOrder = placeOrderSaga(hf, replies, faults)
  return {
    work: [placeOrder, replies],
    routes: orderRoutes(hf, (tx, placed) => placeOrder.start(tx, placed, { id: placed.orderId })),
    async inFlight() {
      const waiting = sql`select count(*) as waiting from orders where ended_at_ms is null`
      const [row] = await hf.transaction((tx) => tx.query(waiting), { readOnly: true })
      return Number(row?.waiting)
    },
  }
}
