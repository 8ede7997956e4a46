import { replyToSaga, sagaHandler } from 'holdfast'
import { sendCourier } from '../business/couriers.ts'
import { QUICK_RETRY } from '../holdfast/topics.ts'
import type { SagaService } from './context.ts'
import { defineCommands } from './topics.ts'
import { trackingRoutes } from './tracking.ts'

/** The delivery service: sends a courier when a saga's message arrives, and maintains the tracking page. */
export const delivery: SagaService = (hf, { without, courierAttempts = 100 }) => {
  const couriers = defineCommands(hf).dispatch.consumer(
    'delivery',
    {
      send: sagaHandler(hf, async (tx, { orderId }, { replyTo }) => {
        await sendCourier(tx, orderId)
        await replyToSaga(hf, tx, replyTo, { kind: 'delivered' })
      }),
    },
    { retry: { ...QUICK_RETRY.retry, maxAttempts: courierAttempts } },
  )
  return { work: [couriers], routes: trackingRoutes(hf, { fenced: without !== 'epoch' }) }
}
