import express from 'express'
import { sql } from 'holdfast'
import { env, headers, Order, openService, orderEvents, shipmentEvents } from './shared.ts'

const { hf, run } = await openService(
  'orders',
  'create table if not exists orders (id text primary key, state text not null)',
)
const orders = hf.topic('orders', orderEvents)
const setState = ({ id }: Order, state: string) => sql`update orders set state = ${state} where id = ${id}`

const payments = { url: `http://127.0.0.1:${env.PAYMENTS_PORT}/charge`, headers }
const stock = { url: `http://127.0.0.1:${env.STOCK_PORT}/reserve`, headers }

const checkout = hf.saga('checkout', async (s, order: Order) => {
  await s.transaction('open', (tx) => tx.execute(setState(order, 'pending')), {
    compensate: (tx) => tx.execute(setState(order, 'rejected')),
  })
  await s.http('charge', { ...payments, input: order, compensate: true })
  await s.http('reserve', { ...stock, input: order, compensate: true })
  await s.transaction('confirm', async (tx) => {
    await tx.execute(setState(order, 'confirmed'))
    await orders.publish(tx, 'confirmed', order, { id: `${order.id}/confirmed` })
  })
})

const tracking = hf.topic('shipments', shipmentEvents).consumer('tracking', {
  shipped: (tx, order) => tx.execute(setState(order, 'shipped')),
})

const app = express()
app.post('/orders', express.json(), async (request, response) => {
  const { data: order, error } = Order.safeParse(request.body)
  if (error) return response.status(400).send(error.message)
  await hf.once({ scope: 'orders', idempotencyKey: order.id, input: order }, async (tx) => {
    await tx.execute(sql`insert into orders values (${order.id}, 'new')`)
    await checkout.start(tx, order, { id: order.id })
  })
  response.sendStatus(202)
})
app.get('/orders/:id', async ({ params }, response) => {
  const [order] = await hf.transaction((tx) =>
    tx.query(sql`select state from orders where id = ${params.id}`),
  )
  response.status(order ? 200 : 404).send(order?.state)
})
await run(app, env.ORDERS_PORT, [checkout, tracking])
