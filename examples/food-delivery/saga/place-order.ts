// @ts-nocheck until this service moves to the front door
import type { Outbox, StandardSchemaV1, Store } from 'holdfast/legacy'
import { type Saga, saga, sql } from 'holdfast/legacy'
import type { KitchenAnswer } from '../business/kitchen.ts'
import { endOrder, type Order } from '../business/orders.ts'
import { type Attempt, sendStatus } from './tracking.ts'
import type { SagaMechanism } from './without.ts'

export interface PlaceOrderOptions {
  readonly store: Store
  readonly outbox: Outbox
  /** Calls another service by name. */
  readonly fetch: typeof fetch
  readonly without: SagaMechanism | undefined
}

/** Enough attempts to outlast repeated kills, so that an outage never cancels an order. */
const RETRY = { maxAttempts: 500, initialDelayMs: 20, maxDelayMs: 400 }

/**
 * Defines the saga of one order. It starts in the transaction that inserts the order, so a crash cannot
 * lose it. Either all four services complete their steps, or the completed steps are compensated.
 */
export function placeOrderSaga({ store, outbox, fetch, without }: PlaceOrderOptions): Saga<Order, void> {
  const compensates = without !== 'compensate'
  const showStatus = (orderId: string, status: string) => (attempt: Attempt) =>
    sendStatus(fetch, orderId, status, attempt)

  return saga('place-order', async (s, order: Order) => {
    const { orderId, customer, totalCents } = order
    await s.transaction('begin', store, (tx) => setStatus(tx, orderId, 'asked'), {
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
        both.message('ticket', {
          outbox,
          topic: 'tickets',
          payload: order,
          reply: { schema: answerOf<KitchenAnswer>('accepted', 'sold-out', 'price-changed') },
          ...(compensates ? { compensate: { payload: order } } : {}),
        }),
    })
    const [payment, kitchen] = [answers.payment.kind, answers.kitchen.kind]
    await s.transaction('record replies', store, (tx) =>
      tx.execute(sql`update orders set payment = ${payment}, kitchen = ${kitchen} where id = ${orderId}`),
    )
    if (payment !== 'charged' || kitchen !== 'accepted') throw new Error(`${payment}, ${kitchen}`)

    // Once the customer has seen the confirmation, the order must be delivered and is never compensated.
    const forward = await s.pivot('show status confirmed', showStatus(orderId, 'confirmed'), { retry: RETRY })
    await forward.transaction('confirm', store, (tx) => setStatus(tx, orderId, 'confirmed'))
    await forward.message('courier', { outbox, topic: 'dispatch', payload: { orderId }, reply: {} })
    await forward.step('show status delivered', showStatus(orderId, 'delivered'), { retry: RETRY })
    await forward.transaction('end', store, (tx) => endOrder(tx, orderId, 'delivered'))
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
