/**
 * The process under test, written as an application is. A shop places orders, a payment service pays them, and
 * the shop settles them.
 *
 * A round starts the workers, places orders, waits until no work is left, and stops the workers. Without a
 * failpoint, the process runs one round, prints the failpoints that it has reached, and exits. With a
 * failpoint, it runs rounds until it is killed.
 */

import {
  type Broker,
  type Delivery,
  databaseBroker,
  type Holdfast,
  holdfast,
  type Message,
  type OwnTransaction,
  sql,
} from 'holdfast'
import { createAdmin } from 'holdfast/admin'
import { armFailpointsFromEnv, failpoint, failpoints } from 'holdfast/internal/testing'
import * as v from 'valibot'
import { until } from '#support/wait'
import {
  type Database,
  ORDERS_PER_ROUND,
  type PipelineArguments,
  type PipelineReport,
  tableIn,
  WORK_TABLES,
} from './pipeline-arguments.ts'

const given = JSON.parse(process.argv[2] as string) as PipelineArguments
const { kind, route, at, run, without } = given
const MAX_ROUNDS = 20
const retry = { initialDelayMs: 2, maxDelayMs: 20, maxAttempts: 4 }
// The intervals are short, so that even a short round prunes messages and stores acknowledgments.
const queue = { partitions: 2, ackIntervalMs: 2, maxPollIntervalMs: 10, sweepIntervalMs: 20 }

const databases = new Map<Database, Holdfast<OwnTransaction>>()
const shared = route === 'broker' ? await open('broker') : undefined
const shop = await open('shop', shared && (() => refusingOnce(databaseBroker(shared, queue))))
const pay = shared ? await open('pay', () => weakened(refusingOnce(databaseBroker(shared, queue)))) : shop

const Order = v.object({ id: v.string(), customer: v.string() })
type Order = v.InferOutput<typeof Order>
const key = (order: Order) => order.customer
const ordersOf = (hf: typeof shop) => hf.topic('orders', { events: { placed: Order }, key, retentionMs: 0 })
const paymentsOf = (hf: typeof shop) => hf.topic('payments', { events: { paid: Order }, key, retentionMs: 0 })
const [orders, payments] = [ordersOf(shop), paymentsOf(pay)]

const tuning = { retry, deadLetterPollIntervalMs: 10 }
const paying = ordersOf(pay).consumer(
  'payments',
  { placed: (tx, order, { attempt }) => payFor(tx, order, attempt) },
  tuning,
)
const settling = paymentsOf(shop).consumer(
  'shop',
  { paid: (tx, { id }) => tx.execute(sql`insert into settled (order_id) values (${id})`) },
  tuning,
)
const options = {
  // Leases do not expire on a busy machine. After killing the process, the test expires the leases itself.
  ttlMs: 10_000,
  queue,
  relay: { maxPollIntervalMs: 20, retry: { ...retry, maxAttempts: 20 } },
}
const workers =
  pay === shop
    ? [shop.worker([paying, settling], options)]
    : [shop.worker([settling], options), pay.worker([paying], options)]

failpoints.record()
const rounds = armFailpointsFromEnv(process.env.HOLDFAST_FAILPOINTS).length > 0 ? MAX_ROUNDS : 1
for (let round = 0; round < rounds; round++) {
  await Promise.all(workers.map((worker) => worker.start()))
  for (let n = 0; n < ORDERS_PER_ROUND; n++) await placeOrder(`${run}.${round}-${n}`, n)
  await until(
    async () => {
      await retryDeadLetters()
      return isDone()
    },
    { deadlineMs: 120_000, what: 'all work to end' },
  )
  await Promise.all(workers.map((worker) => worker.stop()))
}
for (const hf of [...databases.values()].reverse()) await hf.close()
const report: PipelineReport = { hits: [...failpoints.hits()] }
process.stdout.write(`${JSON.stringify(report)}\n`)

async function open(name: Database, broker?: () => Broker): Promise<Holdfast<OwnTransaction>> {
  const hf =
    kind === 'postgres'
      ? holdfast(at, { schema: name, maxConnections: 6, broker })
      : holdfast(`sqlite:${at}/${name}.db`, { synchronous: 'normal', broker })
  await hf.migrate()
  databases.set(name, hf)
  return hf
}

/**
 * Places the order unless it already exists, so that a restarted run can repeat the call. Order 1 has its own
 * event id, so that it needs an idempotency record on both routes. Order 4 is delayed.
 */
async function placeOrder(id: string, n: number): Promise<void> {
  await shop.transaction(async (tx) => {
    const [found] = await tx.query(sql`select id from orders where id = ${id}`)
    if (found !== undefined) return
    await tx.execute(sql`insert into orders (id) values (${id})`)
    const order = { id, customer: `customer-${n >> 1}` }
    await orders.publish(tx, 'placed', order, { ...(n === 1 && { id }), ...(n === 4 && { delayMs: 20 }) })
  })
}

/** Pays an order. In each round, order 2 fails once, and order 3 fails until it has become a dead letter. */
async function payFor(tx: OwnTransaction, order: Order, attempt: number): Promise<void> {
  if (order.id.endsWith('-2') && attempt === 1) throw new Error('fails once')
  if (order.id.endsWith('-3') && attempt <= retry.maxAttempts) throw new Error('needs an operator')
  await tx.execute(sql`insert into payments (order_id) values (${order.id})`)
  if (without === 'outbox') tx.afterCommit(() => sendDirectly(order))
  else await payments.publish(tx, 'paid', order)
}

async function sendDirectly(order: Order): Promise<void> {
  await failpoint('pipeline.paid')
  await using broker = databaseBroker(shared as typeof shop, queue)
  const payload = JSON.stringify({ type: 'paid', data: order })
  const message = { id: crypto.randomUUID(), topic: 'payments', key: key(order), payload }
  await broker.publish([{ ...message, headers: {}, publishedAtMs: 0 }], {
    signal: AbortSignal.timeout(5_000),
  })
}

/** Acts as the operator. */
async function retryDeadLetters(): Promise<void> {
  for (const hf of new Set([shop, pay])) {
    const admin = createAdmin(hf)
    const { items = [] } = (await admin.deadLetters()) ?? {}
    const ids = items.filter((item) => !item.retryRequested).map((item) => item.id)
    if (ids.length > 0)
      await admin.run({ action: 'dead-letters.retry', filter: { ids }, acceptRisk: true }, { actor: 'ada' })
  }
}

/** Looks at the databases in the order in which messages pass through them, so that it misses none on its way. */
async function isDone(): Promise<boolean> {
  for (const name of ['shop', 'broker', 'pay', 'broker'] as const) {
    const hf = databases.get(name)
    const tables = WORK_TABLES.map((table) => tableIn(given, name, table))
    if (hf !== undefined && (await hasRows(hf, tables))) return false
  }
  return true
}

async function hasRows(hf: typeof shop, sources: readonly string[]): Promise<boolean> {
  const text = `select 1 as found where ${sources.map((from) => `exists (select 1 from ${from})`).join(' or ')}`
  return (await hf.transaction((tx) => tx.query(text), { readOnly: true })).length > 0
}

/** Rejects order 5 of each round at its first attempt in this process. */
function refusingOnce(broker: Broker): Broker {
  const refused = new Set<string>()
  const isRefused = ({ payload, id }: Message) =>
    payload.includes('-5"') && !refused.has(id) && refused.add(id)
  return {
    ...broker,
    async publish(batch, options) {
      if (!batch.some(isRefused)) return broker.publish(batch, options)
      return batch.map((message) =>
        refused.has(message.id)
          ? { kind: 'rejected', error: new Error('not this time') }
          : { kind: 'unknown', error: new Error('not tried') },
      )
    },
  }
}

/** Disables the mechanism that `without` specifies. */
function weakened(broker: Broker): Broker {
  async function change(delivery: Delivery): Promise<Delivery> {
    // A new id for every delivery disables the detection of duplicates.
    if (without === 'idempotency record')
      return { ...delivery, message: { ...delivery.message, id: crypto.randomUUID() }, redelivered: false }
    // The handler receives the message only after the broker has stored its acknowledgment.
    delivery.ack()
    const pending = `${tableIn(given, 'broker', 'queue_pending')} where group_id in
      (select id from ${tableIn(given, 'broker', 'queue_group')} where topic = 'orders')`
    await until(async () => !(await hasRows(shared as typeof shop, [pending])))
    return { ...delivery, ack: () => {} }
  }
  if (without === undefined || without === 'outbox') return broker
  return {
    ...broker,
    subscribe: (subscription, deliver) =>
      broker.subscribe(subscription, (delivery) => void change(delivery).then(deliver)),
  }
}
