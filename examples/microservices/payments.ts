import express from 'express'
import { HoldfastError, sql } from 'holdfast'
import { sagaStep, toNodeHandler } from 'holdfast/http'
import { env, Order, openService, requireToken } from './shared.ts'

const { hf, run } = await openService(
  'payments',
  'create table if not exists ledger (order_id text not null, cents integer not null)',
)

const charge = sagaStep(hf, {
  schema: Order,
  async do(tx, order) {
    if (order.cents > 10_000) throw new HoldfastError('STEP_REFUSED', { reason: 'card_declined' })
    await tx.execute(sql`insert into ledger values (${order.id}, ${order.cents})`)
    return order
  },
  async compensate(tx, _input, { forward: order }) {
    await tx.execute(sql`insert into ledger values (${order.id}, ${-order.cents})`)
  },
})

const app = express()
app.post('/charge', requireToken, toNodeHandler(charge))
await run(app, env.PAYMENTS_PORT, [])
