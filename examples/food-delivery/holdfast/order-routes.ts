import type { OwnTransaction } from 'holdfast'
import { insertOrder, type Order } from '../business/orders.ts'
import type { PlaceOrder } from '../shared/domain.ts'
import type { Routes } from '../shared/http.ts'
import type { Hf } from '../shared/open-holdfast.ts'

/**
 * `POST /orders` records the idempotency key, inserts the order and calls `begin`, all in one transaction.
 * A repeated request receives the stored response.
 */
export function orderRoutes(hf: Hf, begin: (tx: OwnTransaction, order: Order) => Promise<unknown>): Routes {
  return {
    async 'POST /orders'({ headers, body }) {
      const key = String(headers['idempotency-key'])
      const result = await hf.once({ scope: 'orders', idempotencyKey: key, input: body }, async (tx) => {
        const order = await insertOrder(tx, key, body as PlaceOrder)
        await begin(tx, order)
        return { orderId: order.orderId }
      })
      return { status: 201, body: result }
    },
  }
}
