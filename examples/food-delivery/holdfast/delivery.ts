import { sendCourier } from '../business/couriers.ts'
import type { HoldfastService } from './context.ts'
import { defineTopics, QUICK_RETRY } from './topics.ts'

/** The delivery service: sends a courier for each confirmed order. */
export const delivery: HoldfastService = (hf) => {
  const { dispatch, answers } = defineTopics(hf)
  const couriers = dispatch.consumer(
    'delivery',
    {
      async confirmed(tx, { orderId }) {
        await sendCourier(tx, orderId)
        await answers.publish(tx, 'delivered', { orderId })
      },
    },
    QUICK_RETRY,
  )
  return { work: [couriers] }
}
