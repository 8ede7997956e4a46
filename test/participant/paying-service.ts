/** The shop or the bank of the recipe "Pay by command", as a process on a broker that delivers every message twice. */
import { randomUUID } from 'node:crypto'
import { defineSagaReplies, HoldfastError, holdfast, replyToSaga, sagaHandler, sql } from 'holdfast'
import { armFailpointsFromEnv } from 'holdfast/internal/testing'
import { z } from 'zod'
import { LONG_TTL_MS } from '#support/leases'
import { openBroker } from '../messaging/broker/open-broker.ts'

const [role, store, brokerUrl = '', suffix] = process.argv.slice(2)
armFailpointsFromEnv(process.env.HOLDFAST_FAILPOINTS)

const { broker } = await openBroker(brokerUrl)
const publish = broker.publish.bind(broker)
broker.publish = async (batch, options) => {
  // The copies have new ids, because the broker or the inbox would otherwise drop them before the barrier.
  await publish(
    batch.map((message) => ({ ...message, id: randomUUID() })),
    options,
  )
  return publish(batch, options)
}

const hf = holdfast(store, { broker: () => broker })
const Order = z.object({ id: z.string(), card: z.string(), dish: z.string() })
const payments = hf.topic(`payments-${suffix}`, {
  events: { charge: Order, refund: Order },
  key: ({ id }) => id,
})
const bank = payments.consumer('bank', {
  charge: sagaHandler(hf, async (tx, { id, card }, { replyTo }) => {
    await tx.execute(sql`insert into ledger values (${id}, 650)`)
    if (card === 'empty') throw new HoldfastError('STEP_REFUSED', { reason: 'declined' })
    await replyToSaga(hf, tx, replyTo)
  }),
  // The amount is fixed, so that a refund without a charge shows in the ledger.
  refund: sagaHandler(hf, (tx, { id }) => tx.execute(sql`insert into ledger values (${id}, -650)`)),
})

const replies = defineSagaReplies(hf, `replies-${suffix}`)
const checkout = hf.saga('checkout', async (s, order: z.infer<typeof Order>) => {
  await s.message('charge', payments, 'charge', order, {
    reply: { on: replies },
    compensate: { type: 'refund', data: order },
  })
  await s.transaction('reserve', () => {
    if (order.dish === 'pie') throw new HoldfastError('STEP_REFUSED', { reason: 'sold_out' })
  })
  return 'paid'
})

await hf.worker(role === 'bank' ? [bank] : [checkout, replies], { ttlMs: LONG_TTL_MS }).start()
