/**
 * The web process of the failover test. It places, approves and cancels orders until its input has the line "close".
 * The line "lagging" tells it that the next failover will lose the commits that follow, and "mailing" starts a backlog.
 */
import { EventEmitter, once } from 'node:events'
import { createServer } from 'node:http'
import { createInterface } from 'node:readline'
import { setTimeout as sleep } from 'node:timers/promises'
import { isHoldfastError } from 'holdfast'
import { toNodeHandler } from 'holdfast/http'
import { query, type Tx } from '../application.ts'
import { type Deployment, noteOutside, type Order, openShop, write } from './application.ts'

const ORDERS_PER_SECOND = 8
/** On a slow machine, more would wait so long for the pool that `result()` times out. */
const UNSAVED_ORDERS_MAX = 24
const LETTERS = 200

const deployment: Deployment = JSON.parse(process.argv[2] as string)
const { hf, ids, dice, pause, events, index, bill, keyed, webhook, letter, leaflet, checkout, participant } =
  openShop(deployment)
const kinds = { bill, keyed, checkout }
type Kind = keyof typeof kinds

const input = new EventEmitter().setMaxListeners(0)
createInterface(process.stdin).on('line', (line) => input.emit(JSON.parse(line)))

/** Repeats a request until it succeeds, as a client does while the database is down. */
async function patiently<T>(request: () => Promise<T>): Promise<T | undefined> {
  for (;;) {
    try {
      return await request()
    } catch (error) {
      if (isHoldfastError(error, 'WORK_NOT_FOUND')) return undefined
      await sleep(200)
    }
  }
}

const request = (scope: string, id: string, work: (tx: Tx) => Promise<unknown>) =>
  patiently(() => hf.once({ scope, idempotencyKey: id }, async (tx) => void (await work(tx))))

const approve = (id: string) =>
  request('approve', id, async (tx) =>
    checkout.get(id).signal(tx, 'approved', await write(tx, id, 'approval')),
  )

/** Approves early if the standby starts to lag. By chance alone, too few approvals would be lost without their saga. */
async function approveLater(id: string): Promise<void> {
  await Promise.race([sleep(dice.pick([0, 1, 1, 1]) * dice.below(4_000)), once(input, 'lagging')])
  await approve(id)
}

async function cancel(id: string, kind: Kind): Promise<void> {
  await pause()
  await request('cancel', id, async (tx) => {
    await write(tx, id, 'cancel')
    await kinds[kind].get(id).cancel(tx)
  })
}

async function save(tx: Tx, { id, key, fails }: Omit<Order, 'placed'>, kind: Kind, isFromSql: boolean) {
  const order = { id, key, fails, placed: await write(tx, id, 'placed') }
  await write(tx, id, 'order', kind)
  if (isFromSql)
    await query(tx, 'select holdfast.holdfast_start($1, $2::jsonb, id => $3)', [
      kind,
      JSON.stringify(order),
      id,
    ])
  else await kinds[kind].start(tx, order, { id, delayMs: dice.pick([0, 0, dice.below(1_000)]) })
  // It starts before the counter is locked, so only its place at the commit keeps it in order.
  if (isFromSql)
    await query(tx, "select holdfast.holdfast_start('webhook', $1::jsonb)", [JSON.stringify({ id, key })])
  else await webhook.start(tx, { id, key })
  const { rows } = await query(
    tx,
    'insert into counter as c values ($1, 1) on conflict (key) do update set count = c.count + 1 returning count',
    [key],
  )
  const event = { id, key, count: (rows[0] as { count: number }).count }
  await write(tx, id, 'published', String(event.count))
  await events.publish(tx, 'placed', event)
  await index.start(tx, event)
}

const unsavedOrders = new Set<string>()

async function place(id: string): Promise<void> {
  unsavedOrders.add(id)
  const kind = dice.pick(['bill', 'bill', 'checkout', 'checkout', 'checkout', 'keyed'])
  const order = { id, key: `key-${dice.below(6)}`, fails: dice.chance(0.4) }
  const isFromSql = dice.chance(0.25)
  const number = String(await patiently(() => ids.next()))
  await request('order', id, (tx) => write(tx, id, 'id', number).then(() => save(tx, order, kind, isFromSql)))
  unsavedOrders.delete(id)
  if (kind === 'keyed') return
  if (kind === 'checkout') void approveLater(id)
  if (dice.chance(0.2)) void cancel(id, kind)
  if (isFromSql) return
  noteOutside(id, 'waits')
  const result = (kinds[kind].get(id).result() as Promise<string>).catch((error) => error.code)
  noteOutside(id, 'result', await result)
}

/** Sends the approvals again that a failover has lost, as the reference advises. Python's orders get theirs here too. */
async function approveMissing(): Promise<void> {
  const missing = `
    select subject from effect where step = 'order' and value = 'checkout'
    except select subject from effect where step = 'approval'`
  const found = await patiently(() => hf.transaction(async (tx) => (await query(tx, missing)).rows))
  for (const { subject } of found as { subject: string }[]) await approve(subject)
}

/**
 * Locks the rows of completed children for a while, as an open transaction can. This delays their parents' requests
 * to compensate, so that a standby often has everything but that request.
 */
async function lockChildren(): Promise<void> {
  await hf.transaction(async (tx) => {
    await query(
      tx,
      "select from holdfast.holdfast_work where name = 'pack' and state = 'completed' for share",
    )
    await sleep(dice.below(1_000))
  })
}

let mailings = 0

async function startMailing(): Promise<void> {
  const mailing = `mailing-${mailings++}`
  const letters = Array.from({ length: LETTERS }, (_, n) => `${mailing} ${n}`).map((id) => ({
    id,
    input: id,
  }))
  await request('mailing', mailing, async (tx) => {
    await letter.startMany(tx, letters.slice(0, LETTERS / 2))
    await leaflet.startMany(tx, letters.slice(LETTERS / 2))
  })
}

async function repeat(work: () => Promise<void>, intervalMs: number): Promise<never> {
  for (;;) await sleep(intervalMs).then(() => patiently(work))
}

if (deployment.participantPort !== undefined) {
  // Some responses are slow, so that a failover can come between a step's commit and its response.
  const serve = (received: Request) => participant(received).finally(pause)
  await once(createServer(toNodeHandler(serve)).listen(deployment.participantPort, '127.0.0.1'), 'listening')
}
await ids.next() // a failover that loses a counter's very first reservation repeats ids
noteOutside('', 'ready')
void repeat(approveMissing, 4_000)
void repeat(lockChildren, 100)
input.on('mailing', startMailing)

let isOpen = true
input.once('close', () => {
  isOpen = false
})
for (let number = 0; isOpen; number++) {
  if (unsavedOrders.size < UNSAVED_ORDERS_MAX) void place(`order-${number}`)
  await sleep(dice.below(2_000 / ORDERS_PER_SECOND))
}
