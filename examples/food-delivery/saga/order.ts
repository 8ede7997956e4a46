import { deliverReply, sagaRunner, sql } from 'holdfast/legacy'
import { orderRoutes } from '../holdfast/order-routes.ts'
import type { SagaService } from './context.ts'
import { placeOrderSaga } from './place-order.ts'

/**
 * The lease duration. If a process is killed or paused, another process takes over its sagas after this time.
 * A shorter lease would expire by accident on a busy machine.
 */
const LEASE_MS = 2_500

/** The order service: accepts orders and runs a saga for each order. */
export const order: SagaService = (context) => {
  const { store, outbox, fetch, without, read, on } = context
  const placeOrder = placeOrderSaga({ store, outbox, fetch, without })
  on('answers', 'order', (tx, message) => deliverReply(tx, message))
  const runner = sagaRunner(store, { sagas: [placeOrder], ttlMs: LEASE_MS, pollIntervalMs: 50 })

  return {
    routes: orderRoutes(context, (tx, placed) => placeOrder.start(tx, placed, { id: placed.orderId })),
    async inFlight() {
      const [row] = await read<{ waiting: number }>(
        sql`select count(*) as waiting from orders where ended_at_ms is null`,
      )
      return Number(row?.waiting)
    },
    stop: async () => {
      await runner.stop({ drainTimeoutMs: 500 })
    },
  }
}
