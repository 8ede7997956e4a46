import express from 'express'
import { managedOutbox } from 'holdfast'
import { createMetrics } from 'holdfast/metrics'
import { prisma, store } from './database.js'
import type { Prisma } from './generated/client.js'
import { NewOrder, topics } from './topics.js'

export const app = express().use(express.json())
export const outbox = managedOutbox(store, { topics })

app.post('/orders', async (request, response) => {
  const { data: order, error } = NewOrder.safeParse(request.body)
  if (error) return response.status(400).json({ issues: error.issues })
  const id = await prisma.$transaction(async (tx) => {
    const { id } = await tx.order.create({ data: order })
    await outbox.publish(tx, { topic: 'order.placed', key: id, payload: { orderId: id, ...order } })
    return id
  })
  return response.status(201).json({ id })
})

outbox.consumer('billing', {
  topic: 'order.placed',
  transaction: (work) => prisma.$transaction(work),
  // Writes through `tx` take effect once. `prisma` would write outside the transaction.
  handler: async (tx: Prisma.TransactionClient, { payload }) => {
    await tx.invoice.create({ data: payload })
    await tx.order.updateMany({ where: { id: payload.orderId }, data: { invoiced: true } })
  },
})

app.get('/invoices', async (_, response) => {
  response.json(await prisma.invoice.findMany({ orderBy: { id: 'desc' }, take: 100 }))
})

app.get('/live', (_, response) => {
  const health = outbox.health()
  response.status(health.state === 'failed' ? 503 : 200).json(health)
})

app.get('/started', (_, response) => {
  const health = outbox.health()
  response.status(health.state === 'working' ? 200 : 503).json(health)
})

const metrics = createMetrics(store)
app.get('/metrics', async (_, response) => {
  response.type(metrics.contentType).send(await metrics())
})
