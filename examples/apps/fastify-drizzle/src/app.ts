import { desc } from 'drizzle-orm'
import Fastify from 'fastify'
import { isHoldfastError } from 'holdfast'
import { createMetrics } from 'holdfast/prometheus'
import { db, hf } from './database.js'
import { NewOrder } from './order.js'
import { tickets } from './schema.js'
import { placeOrder, worker } from './shop.js'

export const app = Fastify({ logger: true })

app.post('/orders', async (request, reply) => {
  const key = request.headers['idempotency-key']
  const { data: input, error } = NewOrder.safeParse(request.body)
  if (error) return reply.code(400).send({ issues: error.issues })
  if (typeof key !== 'string') return reply.code(400).send({ error: 'Idempotency-Key is missing' })
  try {
    // Pass the id of the signed-in user instead of 'guest'.
    return reply.code(201).send(await placeOrder('guest', key, input))
  } catch (error) {
    if (!isHoldfastError(error, 'IDEMPOTENCY_KEY_REUSED')) throw error
    return reply.code(422).send({ error: error.message })
  }
})

app.get('/tickets', async () => await db.select().from(tickets).orderBy(desc(tickets.id)).limit(100))

app.get('/live', { logLevel: 'warn' }, (_, reply) => {
  const health = worker.health()
  return reply.code(health.state === 'failed' ? 503 : 200).send(health)
})

app.get('/started', { logLevel: 'warn' }, (_, reply) => {
  const health = worker.health()
  return reply.code(health.state === 'working' ? 200 : 503).send(health)
})

const metrics = createMetrics(hf, { log: app.log })
app.get('/metrics', async (_, reply) => reply.type(metrics.contentType).send(await metrics()))
