/** Holdfast runs behind a proxy that sends reads to a standby, and ignores the comment that Pgpool-II obeys. */
import { type Holdfast, holdfast, type OwnTransaction, silentLog } from 'holdfast'
import { createReplica, handlePeerRequest, httpPeer } from 'holdfast/replica'
import { memoryBroker } from 'holdfast/testing'
import * as v from 'valibot'
import { afterAll, expect, it, type TestContext } from 'vitest'
import { startPgpool } from '#support/database/pgpool'
import { freshHoldfast } from '#support/fresh-holdfast'
import { tcpProxy } from '#support/tcp-proxy'
import { until } from '#support/wait'
import { databaseBehind } from './behind-pgpool.ts'
import { ordersOf, rowsOf, write } from './server.ts'

/** The polls for signals and for the route happen to reach the primary. Otherwise, the work would only wait. */
const POLLS = /order by e\.number\s+limit|select broker from/

/**
 * Blanks out the comment. Pgpool-II also stays on the primary after a SET, whereas other proxies send a whole
 * read-only transaction to the standby. So this replaces the settings of such a transaction too.
 */
function withoutHints(text: string): string {
  if (POLLS.test(text)) return text
  const blanked = text.replaceAll('/*NO LOAD BALANCE*/', (found) => ' '.repeat(found.length))
  if (!text.includes('begin read only')) return blanked
  return blanked.replace(/set local \w+ = \w+/g, (found) => 'select where false'.padEnd(found.length))
}

const pgpool = await startPgpool()
const proxy = await tcpProxy({
  target: { host: '127.0.0.1', port: Number(new URL(pgpool.url).port) },
  onChunk: (chunk) => void chunk.write(withoutHints(chunk.toString('latin1')), 'latin1'),
})
afterAll(() => proxy.close().finally(pgpool.stop))

/** Returns a shop whose standby has the empty tables, and applies no further change. Only `hf` uses the proxy. */
async function laggingShop({ onTestFinished }: TestContext) {
  const { url, direct } = await databaseBehind(pgpool)
  function open(at: string, options: object = {}) {
    const opened = holdfast(at, { log: silentLog, ...options })
    onTestFinished(() => opened.close())
    return opened
  }
  const proxied = Object.assign(new URL(url), { port: String(proxy.port) }).href
  const onPrimary = open(direct)
  await onPrimary.migrate()
  await rowsOf(direct, 'create table effect (name text, n serial)')
  await pgpool.pauseReplay()
  const column = async (text: string) => (await rowsOf(direct, text)).map((row) => Object.values(row)[0])
  return {
    hf: open(proxied),
    onPrimary,
    openProxied: (options: object) => open(proxied, options),
    column,
    effects: () => column('select name from effect order by n'),
    /** Waits until the item has finished or is stuck, and returns its state. */
    endOf: (id: string) =>
      until(async () => {
        const [state] = await column(`select state from holdfast.holdfast_work where id = '${id}'`)
        return /completed|failed|cancelled|stuck/.test(String(state)) && state
      }),
  }
}

const defineOrder = (hf: Holdfast<OwnTransaction>) =>
  hf.saga('order', async (s) => {
    await s.transaction('charge', write('charge'), { compensate: write('refund') })
    await s.receive('packed', { timeoutMs: 3_600_000 })
  })

/** Starts an order, and runs it until it waits outside the memory of any worker. */
async function waitingOrder(hf: Holdfast<OwnTransaction>) {
  const order = defineOrder(hf)
  const handle = await order.start(hf)
  await hf.worker([order]).drain()
  return handle
}

it('refunds a cancelled saga whose steps the standby lacks', async (test) => {
  const { hf, onPrimary, effects, endOf } = await laggingShop(test)
  const handle = await waitingOrder(onPrimary)
  await handle.cancel()
  await hf.worker([defineOrder(hf)]).start()
  expect(await endOf(handle.id)).toBe('cancelled')
  expect(await effects()).toEqual(['charge', 'refund'])
})

it('resumes a saga with a signal that the standby lacks', async (test) => {
  const { hf, onPrimary, effects, endOf } = await laggingShop(test)
  const handle = await waitingOrder(onPrimary)
  await handle.signal('packed')
  await hf.worker([defineOrder(hf)]).start()
  expect(await endOf(handle.id)).toBe('completed')
  expect(await effects()).toEqual(['charge'])
})

it('prefers a signal that the standby lacks to a later timeout', async (test) => {
  const { hf, onPrimary, endOf } = await laggingShop(test)
  const elsewhere = onPrimary.saga('order', async () => {})
  const order = hf.saga('order', async (s) => {
    await s.step('pack', () => elsewhere.get('o-1').signal('packed', undefined, { id: 'packed' }))
    await s.receive('packed', { timeoutMs: 1 })
  })
  await hf.worker([order]).start()
  await order.start(hf, undefined, { id: 'o-1' })
  expect(await endOf('o-1')).toBe('completed')
})

it('compensates a child saga that the standby lacks', async (test) => {
  const { hf, effects, endOf } = await laggingShop(test)
  const payment = hf.saga('payment', (s) =>
    s.transaction('charge', write('charge'), { compensate: write('refund') }),
  )
  const order = hf.saga('order', async (s) => {
    await s.child('pay', payment, undefined)
    throw new Error('out of stock')
  })
  await hf.worker([order, payment]).start()
  expect(await endOf((await order.start(hf)).id)).toBe('failed')
  expect(await effects()).toEqual(['charge', 'refund'])
})

it("finds a job's earlier transaction that the standby lacks", async (test) => {
  const { hf, effects, endOf } = await laggingShop(test)
  const invoice = hf.job(
    'invoice',
    async (_: undefined, { transaction, attempt }) => {
      await transaction('book', write('booked'))
      if (attempt === 1) throw new Error('the mail server is busy')
    },
    { retry: { maxAttempts: 2, initialDelayMs: 1 } },
  )
  await hf.worker([invoice]).start()
  expect(await endOf((await invoice.start(hf)).id)).toBe('completed')
  expect(await effects()).toEqual(['booked'])
})

it('keeps the order of parked events that the standby lacks', async (test) => {
  const { hf, column, effects } = await laggingShop(test)
  const orders = hf.topic('orders', { events: { placed: v.string() }, key: () => 'ada' })
  let isDown = true
  const placed = async (tx: OwnTransaction, name: string) => {
    if (isDown) throw new Error('the warehouse is down')
    await write(name)(tx)
  }
  await pgpool.catchUp() // the consumer starts only when it can read its group
  await hf.worker([orders.consumer('billing', { placed }, { retry: { maxAttempts: 1_000 } })]).start()
  await pgpool.pauseReplay()
  await orders.publish(hf, 'placed', 'first')
  await until(async () => (await column('select 1 from holdfast.holdfast_inbox_parked')).length > 0)
  isDown = false
  await orders.publish(hf, 'placed', 'second')
  await expect.poll(effects).toEqual(['first', 'second'])
})

it('finishes the queued events that the standby lacks before it switches to a broker', async (test) => {
  const { onPrimary, openProxied, column, effects } = await laggingShop(test)
  const placed = (tx: OwnTransaction, name: string) => write(name)(tx)
  const before = ordersOf(onPrimary)
  await onPrimary.worker([before.consumer('billing', { placed })]).drain()
  await pgpool.pauseReplay()
  await before.publish(onPrimary, 'placed', 'queued')
  const mover = onPrimary.worker([])
  await mover.start()
  await until(async () => (await column('select 1 from holdfast.holdfast_queue_pending')).length > 0)
  await mover.stop()

  const hf = openProxied({ broker: () => memoryBroker() })
  await hf.worker([ordersOf(hf).consumer('billing', { placed })]).start()
  await expect.poll(effects).toEqual(['queued'])
})

it('sends a peer the records that the standby lacks', async (test) => {
  const { hf } = await laggingShop(test)
  await using other = await freshHoldfast('postgres')
  const set = { members: ['office', 'north'], collections: { price: { merge: 'last-writer-wins' } } } as const
  const office = createReplica(hf, { id: 'office', ...set })
  const north = createReplica(other.hf, { id: 'north', ...set })
  await hf.transaction((tx) => office.put(tx, 'price', 'soup', 450))
  const fetch = async (_: unknown, request?: RequestInit) => {
    const { status, body } = await handlePeerRequest(office, await new Response(request?.body).text())
    return new Response(body, { status })
  }
  const replication = north.replication({ peers: { office: httpPeer({ url: 'http://office', fetch }) } })
  await other.hf.worker([replication]).start()
  await replication.pull('office')
  expect((await north.get('price', 'soup')).values).toEqual([450])
})
