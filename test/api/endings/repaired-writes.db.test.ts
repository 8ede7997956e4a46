/**
 * A call with `hf` fails in a short outage, and the attempt catches the error. The attempt succeeds only if it repeats
 * the same call.
 */

import { describe, expect, it } from 'vitest'
import { DISTANT_CRON } from '#support/time/distant-cron'
import { Order, record } from '../messages/shop.ts'
import { HOUR, refuse, retry, unreliableShop } from './shop.ts'

type Shop = Awaited<ReturnType<typeof unreliableShop>>
type Call = () => Promise<unknown>

/** Builds the calls that a test can make. Their arguments are the ids or keys that identify a call. */
async function callsOf({ hf, orders }: Shop) {
  const plain = hf.job('plain', (_: unknown) => {})
  const debounced = hf.job('debounced', (_: string) => {}, { debounce: { periodMs: HOUR } })
  const refunds = hf.topic('refunds', { events: { placed: Order }, key: ({ id }) => id })
  const approval = hf.saga('approval', (s) => s.receive('approved'))
  await approval.startMany(hf, [
    { input: undefined, id: 'saga a' },
    { input: undefined, id: 'saga b' },
  ])
  const event = { id: 'a', n: 1 }
  return {
    once: (scope: string, idempotencyKey: string) => () =>
      hf.once({ scope, idempotencyKey }, (tx) => record(tx, 'once')),
    start: (id: string) => () => plain.start(hf, 1, { id }),
    startMany:
      (...ids: string[]) =>
      () =>
        plain.startMany(
          hf,
          ids.map((id) => ({ input: 1, id })),
        ),
    debounced: (input: string) => () => debounced.start(hf, input),
    publish: (id: string) => () => orders.publish(hf, 'placed', event, { id }),
    publishRefund: (id: string) => () => refunds.publish(hf, 'placed', event, { id }),
    cancelEvent: (id: string) => () => orders.cancel(hf, id),
    signal: (saga: string, id: string) => () => approval.get(`saga ${saga}`).signal('approved', true, { id }),
    cancel: (saga: string) => () => approval.get(`saga ${saga}`).cancel(),
    schedule: (id: string) => () => plain.schedule(hf, 1, { id, cron: DISTANT_CRON }),
    unschedule: (id: string) => () => plain.unschedule(hf, id),
    transaction: () => hf.transaction((tx) => record(tx, 'transaction')),
  }
}

/** The first call fails in the outage, and the others follow it. */
type Program = (calls: Awaited<ReturnType<typeof callsOf>>) => [Call, ...Call[]]

const REPAIRED: Record<string, Program> = {
  once: ({ once }) => [once('a', '1'), once('a', '1')],
  'a start with an id': ({ start }) => [start('1'), start('1')],
  'startMany, repeated as single starts': ({ startMany, start }) => [
    startMany('1', '2'),
    start('2'),
    start('1'),
  ],
  'a debounced start': ({ debounced }) => [debounced('a'), debounced('a')],
  'an event with an id': ({ publish }) => [publish('1'), publish('1')],
  'the cancellation of an event': ({ cancelEvent }) => [cancelEvent('1'), cancelEvent('1')],
  'a signal with an id': ({ signal }) => [signal('a', '1'), signal('a', '1')],
  'the cancellation of a saga': ({ cancel }) => [cancel('a'), cancel('a')],
  schedule: ({ schedule }) => [schedule('1'), schedule('1')],
  unschedule: ({ unschedule }) => [unschedule('1'), unschedule('1')],
}

const SKIPPED: Record<string, Program> = {
  'hf.once, followed by hf.once with another key': ({ once }) => [once('a', '1'), once('a', '2')],
  'hf.once, followed by hf.once with the same key in another scope': ({ once }) => [
    once('a', '1'),
    once('b', '1'),
  ],
  'a start, followed by a start with another id': ({ start }) => [start('1'), start('2')],
  'startMany, followed by startMany with only some of the items': ({ startMany }) => [
    startMany('1', '2'),
    startMany('1'),
  ],
  'a debounced start, followed by one with the same key but another input': ({ debounced }) => [
    debounced('a'),
    debounced('b'),
  ],
  'an event, followed by an event with the same id in another topic': (calls) => [
    calls.publish('1'),
    calls.publishRefund('1'),
  ],
  'an event, followed by its cancellation': ({ publish, cancelEvent }) => [publish('1'), cancelEvent('1')],
  'a signal, followed by a signal with the same id to another saga': ({ signal }) => [
    signal('a', '1'),
    signal('b', '1'),
  ],
  'a signal, followed by a signal with another id': ({ signal }) => [signal('a', '1'), signal('a', '2')],
  'hf.transaction, which has no key by which to recognize a repeat': ({ transaction }) => [
    transaction,
    transaction,
  ],
}

/** Sends a mail, and then runs the program in the first attempt. Returns the number of mails. */
async function mailsAfter(program: Program, place: 'job' | 'step' | 'compensation' | 'onFailure' = 'job') {
  const shop = await unreliableShop()
  const { hf } = shop
  const [failing, ...others] = program(await callsOf(shop))
  let mails = 0
  async function work() {
    mails += 1
    if (mails > 1) return
    await shop.failInOutage(failing)
    for (const call of others) await call()
  }
  const fail = () => refuse()
  const definitions = {
    job: () => hf.job('mail', work, { retry: retry(5) }),
    onFailure: () => hf.job('mail', fail, { onFailure: work }),
    step: () => hf.saga('mail', (s) => s.step('mail', work)),
    compensation: () => hf.saga('mail', (s) => s.step('mail', fail, { compensate: work })),
  }
  const mail = definitions[place]()
  await hf.worker([mail]).start()
  const handle = await mail.start(hf, undefined)
  await handle.result().catch(() => {})
  expect(await handle.state()).toBe(place === 'job' || place === 'step' ? 'completed' : 'failed')
  return mails
}

describe('a job attempt that catches the error from a database outage', () => {
  it.for(Object.entries(REPAIRED))(
    'completes without another attempt if it successfully repeats the failed call: %s',
    async ([, program]) => {
      expect(await mailsAfter(program)).toBe(1)
    },
  )

  it.for(['step', 'compensation', 'onFailure'] as const)(
    'also needs no other attempt if the failed write is repeated in this kind of callback: %s',
    async (place) => {
      expect(await mailsAfter(REPAIRED.once as Program, place)).toBe(1)
    },
  )

  it.for(Object.entries(SKIPPED))(
    'is retried if no later call provably repeats the failed call: %s',
    async ([, program]) => {
      expect(await mailsAfter(program)).toBe(2)
    },
  )
})
