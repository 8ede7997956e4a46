import { defineTopics } from 'holdfast'
import { Consume, type ConsumeDecorator } from 'holdfast/nestjs'
import { z } from 'zod'

export const NewOrder = z.object({ amountCents: z.int32().positive() })

export const topics = defineTopics({
  'order.placed': { schema: NewOrder.extend({ orderId: z.uuid() }) },
})

/** `@Consume`, with topics and payloads checked by the compiler. */
export const OnMessage: ConsumeDecorator<typeof topics> = Consume
