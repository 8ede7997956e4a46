import express from 'express'
import { isHoldfastError } from 'holdfast'
import { createMetrics } from 'holdfast/prometheus'
import { hf, prisma } from './database.js'
import { NewOrder } from './order.js'
import { placeOrder, worker } from './shop.js'

export const app = express().use(express.json())

app.post('/orders', async (request, response) => {
  const key = request.get('idempotency-key')
  const { data: input, error } = NewOrder.safeParse(request.body)
  if (error) return response.status(400).json({ issues: error.issues })
  if (key === undefined) return response.status(400).json({ error: 'Idempotency-Key is missing' })
  try {
    // Pass the id of the signed-in user instead of 'guest'.
    return response.status(201).json(await placeOrder('guest', key, input))
  } catch (error) {
    if (!isHoldfastError(error, 'IDEMPOTENCY_KEY_REUSED')) throw error
    return response.status(422).json({ error: error.message })
  }
})

app.get('/tickets', async (_, response) => {
  response.json(await prisma.ticket.findMany({ orderBy: { id: 'desc' }, take: 100 }))
})

app.get('/live', (_, response) => {
  const health = worker.health()
  response.status(health.state === 'failed' ? 503 : 200).json(health)
})

app.get('/started', (_, response) => {
  const health = worker.health()
  response.status(health.state === 'working' ? 200 : 503).json(health)
})

const metrics = createMetrics(hf)
app.get('/metrics', async (_, response) => {
  response.type(metrics.contentType).send(await metrics())
})
