import { HoldfastError, type OwnTransaction, type ReplyTopic, sql } from 'holdfast'
import * as v from 'valibot'
import { endOrder, type Order } from '../business/orders.ts'
import type { Hf } from '../shared/open-holdfast.ts'
import type { SagaFaults } from './context.ts'
import { defineCommands } from './topics.ts'
import { type Attempt, sendStatus } from './tracking.ts'

/** Enough attempts to outlast repeated kills, so that an outage never cancels an order. */
const RETRY = { maxAttempts: 500, initialDelayMs: 20, maxDelayMs: 400 }
const retried = { retry: RETRY, compensateRetry: RETRY }

const PaymentReply = v.object({ kind: v.picklist(['charged', 'declined']) })
const KitchenReply = v.object({ kind: v.picklist(['accepted', 'sold-out', 'price-changed']) })

/**
 * Defines the saga of one order. It starts in the transaction that inserts the order, so a crash cannot
 * lose it. Either all four services complete their steps, or the completed steps are compensated.
 */
export function placeOrderSaga(hf: Hf, replies: ReplyTopic, { fetch, without }: SagaFaults) {
  const { tickets, dispatch } = defineCommands(hf)
  const compensates = without !== 'compensate'
  const notify = (orderId: string, status: string) => (attempt: Attempt) =>
    sendStatus(fetch, orderId, status, attempt)

  return hf.saga('place-order', async (s, order: Order) => {
    const { orderId, customer, totalCents } = order
    await s.transaction('receive', (tx) => setStatus(tx, orderId, 'received'), {
      compensate: (tx) => endOrder(tx, orderId, 'cancelled'),
      ...retried,
    })
    await s.step('notify received', notify(orderId, 'received'), {
      compensate: notify(orderId, 'cancelled'),
      ...retried,
    })
    const reserved = await s.all('reserve', {
      payment: (branch) =>
        branch.http('charge', {
          url: 'http://payment/charge',
          input: { orderId, customer, totalCents },
          schema: PaymentReply,
          compensate: compensates,
          fetch,
          ...retried,
        }),
      kitchen: (branch) =>
        branch.message('create ticket', tickets, 'create', order, {
          reply: { on: replies, schema: KitchenReply },
          ...(compensates ? { compensate: { type: 'withdraw' as const, data: { orderId } } } : {}),
        }),
    })
    const [payment, kitchen] = [reserved.payment.kind, reserved.kitchen.kind]
    await s.transaction('record replies', (tx) =>
      tx.execute(sql`update orders set payment = ${payment}, kitchen = ${kitchen} where id = ${orderId}`),
    )
    // A refusal is an ordinary outcome: the steps above are compensated, and no operator is alerted.
    if (payment !== 'charged') throw new HoldfastError('STEP_REFUSED', { reason: payment })
    if (kitchen !== 'accepted') throw new HoldfastError('STEP_REFUSED', { reason: kitchen })

    // Once the customer has seen the confirmation, the order must be delivered and is never compensated.
    const forward = await s.pivot('notify confirmed', notify(orderId, 'confirmed'), { retry: RETRY })
    await forward.transaction('confirm', (tx) => setStatus(tx, orderId, 'confirmed'))
    await forward.message('deliver', dispatch, 'send', { orderId }, { reply: { on: replies } })
    await forward.step('notify delivered', notify(orderId, 'delivered'), { retry: RETRY })
    await forward.transaction('complete', (tx) => endOrder(tx, orderId, 'delivered'))
  })
}

async function setStatus(tx: OwnTransaction, orderId: string, status: string): Promise<void> {
  await tx.execute(sql`update orders set status = ${status} where id = ${orderId}`)
}
