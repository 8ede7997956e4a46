import * as v from 'valibot'
import type { Hf } from '../shared/open-holdfast.ts'

export const OrderId = v.object({ orderId: v.string() })
export const PlacedOrder = v.object({
  ...OrderId.entries,
  customer: v.string(),
  dish: v.string(),
  quantity: v.number(),
  priceCents: v.number(),
  menuVersion: v.number(),
  totalCents: v.number(),
})
const CancelledOrder = v.object({ ...OrderId.entries, refund: v.boolean(), returnStock: v.boolean() })

export const byOrder = ({ orderId }: { readonly orderId: string }): string => orderId

/** Faults are frequent in the demo, so consumers retry sooner than by default. */
export const QUICK_RETRY = { retry: { initialDelayMs: 20, maxDelayMs: 500 } }

/** The topics that the four services share. */
export function defineTopics(hf: Hf) {
  return {
    /** From the order service to payment and restaurant. */
    orders: hf.topic('orders', { events: { placed: PlacedOrder, cancelled: CancelledOrder }, key: byOrder }),
    /** From the order service to delivery. */
    dispatch: hf.topic('dispatch', { events: { confirmed: OrderId }, key: byOrder }),
    /** From the other three services to the order service. */
    answers: hf.topic('answers', {
      events: {
        charged: OrderId,
        declined: OrderId,
        accepted: OrderId,
        'sold-out': OrderId,
        'price-changed': OrderId,
        refunded: OrderId,
        returned: OrderId,
        delivered: OrderId,
      },
      key: byOrder,
    }),
  }
}
