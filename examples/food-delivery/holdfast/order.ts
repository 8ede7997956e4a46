import { type OwnTransaction, sql } from 'holdfast'
import * as v from 'valibot'
import { endOrder } from '../business/orders.ts'
import type { AnswerEvent } from '../shared/domain.ts'
import type { HoldfastService } from './context.ts'
import { orderRoutes } from './order-routes.ts'
import { defineTopics, QUICK_RETRY } from './topics.ts'

const OrderRow = v.object({
  id: v.string(),
  status: v.string(),
  payment: v.nullable(v.string()),
  kitchen: v.nullable(v.string()),
  refunded: v.number(),
  returned: v.number(),
})
type OrderRow = v.InferOutput<typeof OrderRow>

/** The order service: accepts orders and tracks them until they are delivered or cancelled. */
export const order: HoldfastService = (hf, without) => {
  const { orders, dispatch, answers } = defineTopics(hf)
  const progress = answers.consumer(
    'order',
    {
      charged: record('charged'),
      declined: record('declined'),
      accepted: record('accepted'),
      'sold-out': record('sold-out'),
      'price-changed': record('price-changed'),
      refunded: record('refunded'),
      returned: record('returned'),
      delivered: record('delivered'),
    },
    QUICK_RETRY,
  )

  function record(kind: AnswerEvent['kind']) {
    return (tx: OwnTransaction, { orderId }: { readonly orderId: string }) => applyAnswer(tx, kind, orderId)
  }

  async function applyAnswer(tx: OwnTransaction, kind: AnswerEvent['kind'], orderId: string): Promise<void> {
    const [before] = await tx.lockRows('orders', { id: orderId }, { schema: OrderRow })
    if (before === undefined) return
    const row = withAnswer(before, kind)
    await tx.execute(
      sql`update orders set payment = ${row.payment}, kitchen = ${row.kitchen}, refunded = ${row.refunded},
        returned = ${row.returned} where id = ${orderId}`,
    )
    switch (row.status) {
      case 'placed':
        return decide(tx, row)
      case 'confirmed':
        return kind === 'delivered' ? endOrder(tx, orderId, 'delivered') : undefined
      case 'cancelling': {
        const refunded = row.payment !== 'charged' || row.refunded === 1
        const returned = row.kitchen !== 'accepted' || row.returned === 1
        return refunded && returned ? endOrder(tx, orderId, 'cancelled') : undefined
      }
    }
  }

  /** Confirms or cancels the order once both the payment service and the restaurant have replied. */
  async function decide(tx: OwnTransaction, { id, payment, kitchen }: OrderRow): Promise<void> {
    if (payment === null || kitchen === null) return
    const refund = payment === 'charged'
    const returnStock = kitchen === 'accepted'
    if (refund && returnStock) {
      await tx.execute(sql`update orders set status = 'confirmed' where id = ${id}`)
      await dispatch.publish(tx, 'confirmed', { orderId: id })
    } else if ((refund || returnStock) && without !== 'compensate') {
      await tx.execute(sql`update orders set status = 'cancelling' where id = ${id}`)
      await orders.publish(tx, 'cancelled', { orderId: id, refund, returnStock })
    } else {
      await endOrder(tx, id, 'cancelled')
    }
  }

  return {
    work: [progress],
    routes: orderRoutes(hf, (tx, order) => orders.publish(tx, 'placed', order)),
  }
}

function withAnswer(row: OrderRow, kind: AnswerEvent['kind']): OrderRow {
  switch (kind) {
    case 'charged':
    case 'declined':
      return { ...row, payment: kind }
    case 'accepted':
    case 'sold-out':
    case 'price-changed':
      return { ...row, kitchen: kind }
    case 'refunded':
      return { ...row, refunded: 1 }
    case 'returned':
      return { ...row, returned: 1 }
    case 'delivered':
      return row
  }
}
