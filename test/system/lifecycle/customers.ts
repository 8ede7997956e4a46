/** The requests and signals that keep work in flight during every event of the timeline. */
import { setTimeout as sleep } from 'node:timers/promises'
import { signalsOf } from '../../work/program.ts'
import type { Service } from './application.ts'
import type { Dice } from './dice.ts'
import type { OrderRecord } from './ledger.ts'
import { makeOrder, type Order } from './plan.ts'
import type { Production } from './production.ts'

export async function serveCustomers(production: Production, event: number, dice: Dice): Promise<void> {
  for (const order of [0, 1, 2].map((i) => makeOrder(`order-${event}-${i}`, dice))) {
    await placeOrder(production, order)
    await sleep(100)
    // The latest order is usually in flight. An older one may have ended, or passed its pivot.
    const older = dice.pick([...production.ledger.orders.values()].filter((record) => record.acceptedAtMs))
    if (dice.chance(0.25)) await cancelOrder(production, dice.chance(0.5) ? order : older.order)
  }
  await Promise.all(
    [...production.ledger.orders.values()].slice(-12).map((one) => watchProgress(production, one)),
  )
}

/** A saga reports the number of its nodes that are behind it. Only an operator can make it go back. */
async function watchProgress({ ledger, shop }: Production, record: OrderRecord): Promise<void> {
  if (record.acceptedAtMs === undefined) return
  const { id, saga, program } = record.order
  const isComplete = record.seen.state === 'completed'
  const { recorded } = ledger.sagaActions
  const value = await shop.sagas[saga]
    .get(id)
    .progress()
    .then(
      (reported) => (reported ?? -1) as number,
      (error) => (['WORK_NOT_FOUND', 'DATA_ERASED'].includes(error.code) ? undefined : Promise.reject(error)),
    )
  // A value that was read during an operator's action may be from before it or after it.
  if (value === undefined || ledger.sagaActions.begun !== recorded) return
  const restarts = record.actions.filter(({ action }) => ['work.retry', 'work.skip'].includes(action)).length
  const before = record.progress?.restarts === restarts ? record.progress.value : -1
  const least = isComplete ? program.nodes.length : before
  if (value < least) ledger.report('progress only moves forward', id, `it is ${value} instead of ${least}`)
  if (before >= 0 && value > before) ledger.situations.add('progress advances')
  record.progress = { value, restarts }
}

/** The web process has no worker, so the request races with a saga in another process. */
async function cancelOrder({ ledger, shop }: Production, { id, saga }: Order): Promise<void> {
  const atMs = ledger.now()
  const record = ledger.orders.get(id) as OrderRecord
  try {
    const isAccepted = await shop.sagas[saga].get(id).cancel()
    ledger.situations.add(isAccepted ? 'a cancellation is accepted' : 'a cancellation is refused')
    if (isAccepted) record.actions.push({ action: 'work.cancel', atMs })
  } catch (error) {
    // The saga has expired, or an operator has purged it.
    if ((error as { code?: string }).code !== 'WORK_NOT_FOUND') throw error
  }
}

/** Sends a request twice at once, as an impatient client does. */
export async function placeOrder(
  { ledger, shop }: Production,
  order: Order,
  beforeCommit?: Parameters<Service['place']>[1],
): Promise<void> {
  const sentAtMs = ledger.now()
  const record: OrderRecord = {
    order,
    sentAtMs,
    unsentSignals: signalsOf(order.program),
    seen: { state: 'running', why: '', activeAtMs: sentAtMs },
    acceptedRepeats: [],
    actions: [],
  }
  ledger.orders.set(order.id, record)
  // If both fail, for example because an operator has ended their sessions, the client tries once more.
  await Promise.allSettled([shop.place(order, beforeCommit), shop.place(order, beforeCommit)])
  const answer = await shop
    .place(order)
    .catch((error) => (error.code === 'DATA_ERASED' ? order.id : Promise.reject(error)))
  if (answer !== order.id) ledger.report('accepted work takes effect', order.id, `the answer was ${answer}`)
  record.acceptedAtMs = ledger.now()
}

/** Sends signals that sagas need. A signal that was accepted is never sent again. */
export async function sendSignals({ ledger, shop }: Production, isDue: () => boolean): Promise<void> {
  for (const record of ledger.orders.values()) {
    const [name] = record.unsentSignals
    if (name === undefined || record.acceptedAtMs === undefined || record.isSagaDeleted || !isDue()) continue
    const isAccepted = await shop.sagas[record.order.saga]
      .get(record.order.id)
      .signal(name, record.order.id)
      .catch((error) => (error.code === 'WORK_NOT_FOUND' ? false : Promise.reject(error)))
    if (!isAccepted) continue
    record.unsentSignals.shift()
    record.actions.push({ action: `signal ${name}`, atMs: ledger.now() })
  }
}

/** Returns false if a repetition of the request would run again. Changes nothing. */
export function isRemembered({ shop }: Production, { id, customer }: Order): Promise<boolean> {
  const forgotten = new Error('the request runs again')
  return shop.hf
    .once({ idempotencyKey: id, scope: customer }, () => Promise.reject(forgotten))
    .then(
      () => true,
      (error) => (error === forgotten ? false : error.code === 'DATA_ERASED' || Promise.reject(error)),
    )
}
