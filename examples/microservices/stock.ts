import express from 'express'
import { HoldfastError, sql } from 'holdfast'
import { sagaStep, toNodeHandler } from 'holdfast/http'
import { env, Order, openService, orderEvents, requireToken, shipmentEvents } from './shared.ts'

const { hf, run } = await openService(
  'stock',
  'create table if not exists item (name text primary key, units integer not null)',
  'create table if not exists parcel (order_id text not null)',
  `insert into item values ('book', 100), ('lamp', 0) on conflict do nothing`,
)

const reserve = sagaStep(hf, {
  schema: Order,
  async do(tx, { item }) {
    const changed = await tx.execute(
      sql`update item set units = units - 1 where name = ${item} and units > 0`,
    )
    if (changed === 0) throw new HoldfastError('STEP_REFUSED', { reason: 'sold_out' })
    return item
  },
  async compensate(tx, _input, { forward: item }) {
    await tx.execute(sql`update item set units = units + 1 where name = ${item}`)
  },
})

const shipments = hf.topic('shipments', shipmentEvents)
const shipping = hf.topic('orders', orderEvents).consumer('shipping', {
  async confirmed(tx, order) {
    await tx.execute(sql`insert into parcel values (${order.id})`)
    await shipments.publish(tx, 'shipped', order, { id: `${order.id}/shipped` })
  },
})

const app = express()
app.post('/reserve', requireToken, toNodeHandler(reserve))
await run(app, env.STOCK_PORT, [shipping])
