/** The shop that every runtime runs. An order starts a saga, whose event becomes a ticket. */
import { idempotent } from 'holdfast/http'
import { holdfast } from 'holdfast/pg'
import pg from 'pg'
import * as v from 'valibot'

export function openShop(connectionString) {
  const pool = new pg.Pool({ connectionString })
  pool.on('error', () => {})
  const hf = holdfast(pool)
  const orders = hf.topic('orders', { events: { paid: v.string() }, key: (dish) => dish })
  const kitchen = orders.consumer('kitchen', {
    async paid(tx, dish) {
      await new Promise((resolve) => setTimeout(resolve, 300)) // Holdfast pings a slow handler's transaction
      await tx.query('insert into tickets values ($1)', [dish])
    },
  })
  const checkout = hf.saga('checkout', async (s, dish) => {
    await s.transaction('reserve', async (tx) => void (await tx.query('update stock set n = n - 1')), {
      compensate: (tx) => tx.query('update stock set n = n + 1'),
    })
    const charge = ({ attempt }) => {
      if (attempt === 1 || dish.startsWith('declined')) throw new Error('the payment failed')
    }
    await s.step('charge', charge, { retry: { maxAttempts: 4, initialDelayMs: 10 } })
    await s.transaction('confirm', (tx) => orders.publish(tx, 'paid', dish))
  })
  const worker = hf.worker([checkout, kitchen])
  const order = idempotent(hf, { scope: () => 'guest' }, async (tx, request) => {
    await checkout.start(tx, await request.text())
    return new Response(null, { status: 201 })
  })
  return {
    worker,
    fetch: async (request) =>
      request.method === 'POST' ? order(request) : Response.json(await worker.drain({ timeoutMs: 20_000 })),
    close: () => hf.close().then(() => pool.end()),
  }
}
