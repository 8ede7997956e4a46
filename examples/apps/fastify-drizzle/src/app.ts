import { randomUUID } from 'node:crypto'
import { desc, eq } from 'drizzle-orm'
import { drizzle } from 'drizzle-orm/node-postgres'
import Fastify from 'fastify'
import { managedOutbox } from 'holdfast'
import { createMetrics } from 'holdfast/metrics'
import { db, store } from './database.js'
import { invoices, orders } from './schema.js'
import { NewOrder, topics } from './topics.js'

export const app = Fastify({ logger: true })
export const outbox = managedOutbox(store, { topics, log: app.log })

app.post('/orders', async (request, reply) => {
  const { data: order, error } = NewOrder.safeParse(request.body)
  if (error) return reply.code(400).send({ issues: error.issues })
  const id = randomUUID()
  await db.transaction(async (tx) => {
    await tx.insert(orders).values({ id, ...order })
    await outbox.publish(tx, { topic: 'order.placed', key: id, payload: { orderId: id, ...order } })
  })
  return reply.code(201).send({ id })
})

outbox.consumer('billing', {
  topic: 'order.placed',
  // Writes through `client` take effect once. `db` would write outside the transaction.
  handler: async ({ client }, { payload }) => {
    const tx = drizzle({ client })
    await tx.insert(invoices).values(payload)
    await tx.update(orders).set({ invoiced: true }).where(eq(orders.id, payload.orderId))
  },
})

app.get('/invoices', async () => await db.select().from(invoices).orderBy(desc(invoices.id)).limit(100))

app.get('/live', { logLevel: 'warn' }, (_, reply) => {
  const health = outbox.health()
  return reply.code(health.state === 'failed' ? 503 : 200).send(health)
})

app.get('/started', { logLevel: 'warn' }, (_, reply) => {
  const health = outbox.health()
  return reply.code(health.state === 'working' ? 200 : 503).send(health)
})

const metrics = createMetrics(store, { log: app.log })
app.get('/metrics', async (_, reply) => reply.type(metrics.contentType).send(await metrics()))
