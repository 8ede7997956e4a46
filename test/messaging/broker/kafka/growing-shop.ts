/** A process of the shop in growth.e2e.test.ts. It prints each call to the outside world, and takes orders over HTTP. */
import { once } from 'node:events'
import { createServer, type RequestListener } from 'node:http'
import {
  databaseBroker,
  holdfast,
  type OwnTransaction,
  sagaHandler,
  sql,
  type WorkDefinition,
} from 'holdfast'
import { sagaStep, toNodeHandler } from 'holdfast/http'
import { createIdGenerator, feistel } from 'holdfast/id'
import * as v from 'valibot'
import { openBroker } from '../open-broker.ts'

export interface Deploy {
  readonly role: 'shop' | 'billing'
  readonly url: string
  readonly port: number
  /** The URL of Kafka, or of the database that has the queue. */
  readonly broker?: string
  /** Set once the shop has handed its consumer and its step to the billing service. */
  readonly billingUrl?: string
}

const { role, url, port, broker, billingUrl }: Deploy = JSON.parse(process.argv[2] as string)
const connect = async (at: string) =>
  at.startsWith('kafka:') ? (await openBroker(at)).broker : databaseBroker(holdfast(at))
const hf = holdfast(url, broker === undefined ? {} : { broker: () => connect(broker) })
await hf.migrate()

const print = (line: object) => console.log(JSON.stringify(line))
const write = (tx: OwnTransaction, order: string, what: string) =>
  tx.execute(sql`insert into ledger (order_id, what) values (${order}, ${what})`)

const orders = hf.topic('orders', {
  events: { placed: v.string(), shipped: v.string(), chargeFee: v.string(), refundFee: v.string() },
  key: String,
})
const invoices = hf.topic('invoices', { events: { issued: v.string() }, key: String })
const billing = orders.consumer('billing', {
  placed: (tx, order) => write(tx, order, 'quoted'),
  chargeFee: sagaHandler(hf, (tx, order) => write(tx, order, 'fee charged')),
  refundFee: sagaHandler(hf, (tx, order) => write(tx, order, 'fee refunded')),
  async shipped(tx, order) {
    await write(tx, order, 'billed')
    await invoices.publish(tx, 'issued', order, { id: `${order}/issued` })
  },
})

function openBilling(): [RequestListener, WorkDefinition[]] {
  const charge = sagaStep(hf, {
    schema: v.string(),
    do: (tx, order) => write(tx, order, 'charged').then(() => order),
    compensate: (tx, _input, { forward }) => write(tx, forward, 'refunded'),
  })
  return [toNodeHandler(charge), [billing]]
}

function openShop(): [RequestListener, WorkDefinition[]] {
  const ids = createIdGenerator(hf, { permutation: feistel({ key: 77n }) })
  const mail = hf.job('mail', (order: string) => print({ effect: `${order} mailed` }))
  const mailing = invoices.consumer('mailing', { issued: (tx, order) => mail.start(tx, order) })
  const checkout = hf.saga('checkout', async (s, order: string) => {
    if (billingUrl !== undefined && s.patched('remote-charge'))
      await s.http('charge', { url: billingUrl, input: order, compensate: true })
    else
      await s.transaction('charge', (tx) => write(tx, order, 'charged'), {
        compensate: (tx) => write(tx, order, 'refunded'),
      })
    await s.message('fee', orders, 'chargeFee', order, { compensate: { type: 'refundFee', data: order } })
    await s.step('pick', () => print({ effect: `${order} picked` }))
    await s.receive('packed')
    if (order.endsWith('broken')) throw new Error('the item is broken')
    await s.transaction('ship', (tx) => orders.publish(tx, 'shipped', order, { id: `${order}/shipped` }))
  })
  async function place(order: string): Promise<void> {
    const number = BigInt.asIntN(64, await ids.next())
    await hf.once({ scope: 'orders', idempotencyKey: order }, async (tx) => {
      await tx.execute(sql`insert into orders (id, number) values (${order}, ${number})`)
      await orders.publish(tx, 'placed', order, { id: `${order}/placed` })
      await checkout.start(tx, order, { id: order })
    })
  }
  const listener: RequestListener = async (request, response) => {
    const [, action, order = ''] = String(request.url).split('/')
    await (action === 'place' ? place(order) : checkout.get(order).signal('packed', null))
    response.setHeader('connection', 'close').end()
  }
  return [listener, [checkout, mail, mailing, ...(billingUrl === undefined ? [billing] : [])]]
}

const [listener, work] = role === 'shop' ? openShop() : openBilling()
await once(createServer(listener).listen(port, '127.0.0.1'), 'listening')
process.once('SIGTERM', () => hf.close().then(() => process.exit()))
await hf.worker(work).start()
print({ isReady: true })
