import { defineTopics } from 'holdfast'
import { z } from 'zod'

export const NewOrder = z.object({ amountCents: z.int32().positive() })

export const topics = defineTopics({
  'order.placed': { schema: NewOrder.extend({ orderId: z.uuid() }) },
})
