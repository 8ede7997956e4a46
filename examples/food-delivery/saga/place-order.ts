import { type defineSagaReplies, type StandardSchemaV1, sql } from 'holdfast'
import type { KitchenAnswer } from '../business/kitchen.ts'
import { endOrder, type Order } from '../business/orders.ts'
import type { Hf } from '../shared/open-holdfast.ts'
import type { SagaFaults } from './context.ts'
import { defineCommands } from './topics.ts'
import { type Attempt, sendStatus } from './tracking.ts'

/** Enough attempts to outlast repeated kills, so that an outage never cancels an order. */
const RETRY = { maxAttempts: 500, initialDelayMs: 20, maxDelayMs: 400 }

/**
 * Defines the saga of one order. It starts in the transaction that inserts the order, so a crash cannot
 * lose it. Either all four services complete their steps, or the completed steps are compensated.
 */
export function placeOrderSaga(
  hf: Hf,
  replies: ReturnType<typeof defineSagaReplies>,
  { fetch, without }: SagaFaults,
) {
  const { tickets, dispatch } = defineCommands(hf)
  const compensates = without !== 'compensate'
  const showStatus = (orderId: string, status: string) => (attempt: Attempt) =>
    sendStatus(fetch, orderId, status, attempt)

  return hf.saga('place-order', async (s, order: Order) => {
    const { orderId, customer, totalCents } = order
    await s.transaction('begin', (tx) => setStatus(tx, orderId, 'asked'), {
      compensate: (tx) => endOrder(tx, orderId, 'cancelled'),
      ...retried,
    })
    await s.step('show status asked', showStatus(orderId, 'asked'), {
      compensate: showStatus(orderId, 'cancelled'),
      ...retried,
    })
    const answers = await s.all('ask', {
      payment: (both) =>
        both.http('charge', {
          url: 'http://payment/charge',
          input: { orderId, customer, totalCents },
          schema: answerOf('charged', 'declined'),
          compensate: compensates,
          fetch,
          ...retried,
        }),
      kitchen: (both) =>
        both.message('ticket', tickets, 'create', order, {
          reply: { on: replies, schema: answerOf<KitchenAnswer>('accepted', 'sold-out', 'price-changed') },
          ...(compensates ? { compensate: { type: 'withdraw' as const, data: { orderId } } } : {}),
        }),
    })
    const [payment, kitchen] = [answers.payment.kind, answers.kitchen.kind]
    await s.transaction('record replies', (tx) =>
      tx.execute(sql`update orders set payment = ${payment}, kitchen = ${kitchen} where id = ${orderId}`),
    )
    if (payment !== 'charged' || kitchen !== 'accepted') throw new Error(`${payment}, ${kitchen}`)

    // Once the customer has seen the confirmation, the order must be delivered and is never compensated.
    const forward = await s.pivot('show status confirmed', showStatus(orderId, 'confirmed'), { retry: RETRY })
    await forward.transaction('confirm', (tx) => setStatus(tx, orderId, 'confirmed'))
    await forward.message('courier', dispatch, 'send', { orderId }, { reply: { on: replies } })
    await forward.step('show status delivered', showStatus(orderId, 'delivered'), { retry: RETRY })
    await forward.transaction('end', (tx) => endOrder(tx, orderId, 'delivered'))
  })
}

const retried = { retry: RETRY, compensateRetry: RETRY }

async function setStatus(tx: Parameters<typeof endOrder>[0], orderId: string, status: string): Promise<void> {
  await tx.execute(sql`update orders set status = ${status} where id = ${orderId}`)
}

/** Returns a schema that accepts a reply only if its `kind` is one of `kinds`. */
function answerOf<Kind extends string>(...kinds: Kind[]): StandardSchemaV1<unknown, { readonly kind: Kind }> {
  return {
    '~standard': {
      version: 1,
      vendor: 'food-delivery',
      validate(value) {
        const kind = (value as { kind?: unknown } | null)?.kind
        return kinds.includes(kind as Kind)
          ? { value: { kind: kind as Kind } }
          : { issues: [{ message: `must be one of ${kinds.join(', ')}`, path: ['kind'] }] }
      },
    },
  }
}
