/**
 * The application whose work is in the dumps. If the API changes, adapt the calls, but keep all names and the
 * order of the steps.
 */
import {
  defineSagaReplies,
  type Holdfast,
  type OwnTransaction,
  replyToSaga,
  sagaHandler,
  sql,
} from 'holdfast'
import { createIdGenerator, feistel } from 'holdfast/id'
import { createReplica, defineCollection } from 'holdfast/replica'
import { createTwoPhase } from 'holdfast/two-phase'
import * as v from 'valibot'

export const DAY_MS = 86_400_000
/** The dumps must outlive many releases. */
export const kept = { retentionMs: 3_650 * DAY_MS }
const tomorrow = { maxAttempts: 5, initialDelayMs: DAY_MS, maxDelayMs: DAY_MS }
export const OPTIONS = { once: kept, log: { debug() {}, info() {}, warn() {}, error() {} } }
/** Values that JSON cannot represent. */
export const RECEIPT = {
  at: new Date(0),
  cents: 2n ** 60n,
  tags: new Set(['é']),
  bytes: new Uint8Array([0, 255]),
}

export const note = (tx: OwnTransaction, what: string, detail = '') =>
  tx.execute(sql`insert into effect (what, detail) values (${what}, ${detail})`)

/** `callOut` stands for other services. It fails or hangs while the dumps are made. */
export function openShop(hf: Holdfast<OwnTransaction>, callOut: (what: string, key?: string) => unknown) {
  const Order = v.object({ key: v.string(), name: v.string() })
  const orders = hf.topic('orders', { events: { placed: Order }, key: ({ key }) => key, ...kept })
  const consumer = (group: string) =>
    orders.consumer(
      group,
      {
        async placed(tx, { name }) {
          await callOut(`${group} ${name}`)
          await note(tx, `${group} ${name}`)
        },
      },
      { retry: tomorrow, ...kept },
    )

  const tickets = hf.topic('tickets', { events: { create: v.string(), withdraw: v.string() }, key: String })
  const replies = defineSagaReplies(hf, 'replies')
  const kitchen = tickets.consumer('kitchen', {
    create: sagaHandler(hf, (tx, id, { replyTo }) => note(tx, `${id} cook`, replyTo), kept),
    withdraw: sagaHandler(hf, (tx, id) => note(tx, `${id} withdraw`), kept),
  })

  const child = hf.saga('child', (s, _input: null) => s.sleep('wait', DAY_MS), kept)
  /** The id says where the saga is when the dump is made. */
  const checkout = hf.saga(
    'checkout',
    async (s, id: string) => {
      const receipt = await s.transaction('reserve', (tx) => note(tx, `${id} reserve`).then(() => RECEIPT), {
        async compensate(tx) {
          await callOut(`${id} release`)
          await note(tx, `${id} release`)
        },
        compensateRetry: id === 'stuck' ? { maxAttempts: 1 } : tomorrow,
      })
      await s.step('charge', ({ idempotencyKey: key }) => callOut(`${id} charge`, key), { retry: tomorrow })
      if (id === 'sleeping') await s.sleep('wait', DAY_MS)
      if (id === 'parent') await s.child('child', child, null)
      if (id === 'waiting' || id === 'signalled') await s.receive('approved')
      if (id === 'asking' || id === 'cancelled')
        await s.message('cook', tickets, 'create', id, {
          reply: { on: replies },
          compensate: { type: 'withdraw', data: id },
        })
      if (id === 'compensating' || id === 'stuck') throw new Error('out of stock')
      await s.transaction('ship', (tx) => note(tx, `${id} ship`))
      return receipt
    },
    kept,
  )
  const index = hf.saga(
    'index',
    (s, text: string) => s.transaction('run', (tx) => note(tx, `index ${text}`)),
    {
      debounce: { key: () => 'page', periodMs: DAY_MS },
      rate: { limit: 1, perMs: 1_000 },
    },
  )
  const report = hf.cron('report', '0 3 * * *', (tx, tick) => note(tx, 'report', tick.toISOString()))

  return {
    orders,
    checkout,
    index,
    work: [consumer('billing'), kitchen, replies, checkout, child, index, report],
    /** This consumer has a backlog. */
    mail: consumer('mail'),
    publish: (name: string, key = name, delayMs = 0) =>
      hf.transaction((tx) => orders.publish(tx, 'placed', { key, name }, { id: name, delayMs })),
    reply: (replyTo: string) => hf.transaction((tx) => replyToSaga(hf, tx, replyTo, 'ready')),
    request: () =>
      hf.once({ scope: 'ada', idempotencyKey: 'k' }, (tx) => note(tx, 'request').then(() => RECEIPT)),
    ids: createIdGenerator(hf, { instance: 1, permutation: feistel({ key: 42n }) }),
    replica: createReplica(hf, {
      id: 'berlin',
      members: ['berlin', 'paris'],
      collections: { cart: defineCollection<string>({ merge: 'multi-value' }) },
    }),
    effects: () => hf.transaction((tx) => tx.query('select * from effect')),
  }
}

/** `bank` uses the same database as `hf`, so that one dump has the log and both participants. */
export function openTransfers(hf: Holdfast<OwnTransaction>, bank: Holdfast<OwnTransaction>) {
  const twoPhase = createTwoPhase(hf, { shop: hf, bank }, kept)
  const transfer = (name: string) =>
    twoPhase.transaction(async (tx) => {
      await note(tx.shop, `transfer ${name} credit`)
      await note(tx.bank, `transfer ${name} debit`)
    })
  return { twoPhase, transfer }
}
