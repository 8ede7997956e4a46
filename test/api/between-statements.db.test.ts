/**
 * A call that sends several statements sees several snapshots. These tests commit a competing write before each of a
 * call's round trips in turn, and expect an answer that was true at one instant.
 */
import type { Holdfast, OwnTransaction } from 'holdfast'
import { createAdmin } from 'holdfast/admin'
import { updateVersioned } from 'holdfast/lock'
import { holdfast } from 'holdfast/pg'
import { describe, expect, it } from 'vitest'
import { InterruptingPool } from '#support/database/interrupting-pool'
import { freshHoldfast } from '#support/fresh-holdfast'
import { INTERNALS } from '../../src/core/validation/private-keys.ts'
import { readWork, signalSaga } from '../../src/primitives/thrift/idl.ts'
import { receiveWakeUps } from '../../src/work/rows/wake-runners.ts'
import { clientOf, serve } from '../integrations/thrift-server/served.ts'

const defineCheckout = <Tx>(hf: Holdfast<Tx>) => hf.saga('checkout', (s) => s.receive('paid'))
const idOf = (number: number) => `order-${number}`

/** Opens two instances on one database. The round trips of `hf` can be interrupted by calls on `other`. */
async function open() {
  const fresh = await freshHoldfast('postgres')
  const interrupting = new InterruptingPool(fresh.url)
  const hf = holdfast(interrupting.pool)
  // Acts as the only worker, because a notification for other workers would be a round trip in the background.
  receiveWakeUps(hf[INTERNALS].store, () => true, false)
  const checkout = defineCheckout(hf)
  await checkout.start(hf) // checks the schema, so that the calls of a test send only their own statements
  const column = async (text: string) => (await fresh.query(text)).flatMap(Object.values)
  return {
    hf,
    checkout,
    other: fresh.hf,
    otherCheckout: defineCheckout<OwnTransaction>(fresh.hf),
    query: fresh.query,
    column,
    atEachRoundTrip: interrupting.atEachRoundTrip.bind(interrupting),
    async [Symbol.asyncDispose]() {
      await hf.close()
      await interrupting[Symbol.asyncDispose]()
      await fresh[Symbol.asyncDispose]()
    },
  }
}

type Opened = Awaited<ReturnType<typeof open>>

const SIGNALLED = "select work_id from holdfast.holdfast_work_signal where name = 'paid'"
const CANCELLED = "select id from holdfast.holdfast_work where state = 'cancelled'"

describe('while the start of its saga commits', () => {
  it.for<[string, string, (opened: Opened, id: string) => Promise<boolean>]>([
    ['signal', SIGNALLED, ({ checkout }, id) => checkout.get(id).signal('paid')],
    ['signal with an id', SIGNALLED, ({ checkout }, id) => checkout.get(id).signal('paid', 1, { id: 'a' })],
    [
      'signal in a transaction',
      SIGNALLED,
      ({ hf, checkout }, id) => hf.transaction((tx) => checkout.get(id).signal(tx, 'paid')),
    ],
    ['cancel', CANCELLED, ({ checkout }, id) => checkout.get(id).cancel()],
    [
      'cancel in a transaction',
      CANCELLED,
      ({ hf, checkout }, id) => hf.transaction((tx) => checkout.get(id).cancel(tx)),
    ],
  ])('%s either takes effect or throws WORK_NOT_FOUND', async ([, affected, call]) => {
    await using opened = await open()
    const outcomes = await opened.atEachRoundTrip({
      call: (number) => call(opened, idOf(number)),
      compete: (number) => opened.otherCheckout.start(opened.other, undefined, { id: idOf(number) }),
    })
    const stored = await opened.column(affected)
    expect(outcomes).toEqual(outcomes.map((_, number) => stored.includes(idOf(number)) || 'WORK_NOT_FOUND'))
    expect(new Set(outcomes)).toEqual(new Set([true, 'WORK_NOT_FOUND']))
  })
})

it('stores a signal or returns false, while an operator retries its failed saga', async () => {
  await using opened = await open()
  const { hf, other } = opened
  const define = <Tx>(on: Holdfast<Tx>) =>
    on.saga('declined', (s) =>
      s.step('charge', () => Promise.reject(new Error('no')), { retry: { maxAttempts: 1 }, compensate() {} }),
    )
  const [declined, otherDeclined] = [define(hf), define(other)]
  const outcomes = await opened.atEachRoundTrip({
    async prepare(number) {
      await otherDeclined.start(other, undefined, { id: idOf(number) })
      await other.worker([otherDeclined]).drain()
    },
    call: (number) => declined.get(idOf(number)).signal('paid'),
    compete: (number) =>
      createAdmin(other).run({ action: 'work.retry', filter: { ids: [idOf(number)] } }, { actor: 'ada' }),
  })
  const stored = await opened.column(SIGNALLED)
  expect(outcomes).toEqual(outcomes.map((_, number) => stored.includes(idOf(number))))
  expect(new Set(outcomes)).toEqual(new Set([true, false]))
})

it('starts an id that becomes free during the start, or finds the saga that has it', async () => {
  await using opened = await open()
  const { hf, checkout, other, otherCheckout, query } = opened
  const outcomes = await opened.atEachRoundTrip({
    prepare: (number) => otherCheckout.start(other, undefined, { id: idOf(number) }),
    call: async (number) => (await checkout.start(hf, undefined, { id: idOf(number) })).isNew,
    compete: (number) => query(`delete from holdfast.holdfast_work where id = '${idOf(number)}'`),
  })
  const stored = await opened.column('select id from holdfast.holdfast_work')
  expect(outcomes).toEqual(outcomes.map((_, number) => stored.includes(idOf(number))))
  expect(new Set(outcomes)).toEqual(new Set([true, false]))
})

it('runs the work of once or returns its stored result, while the cleanup deletes its key', async () => {
  await using opened = await open()
  const { hf, other, query } = opened
  let hasBegunWork = false
  const outcomes = await opened.atEachRoundTrip({
    async prepare(number) {
      hasBegunWork = false
      await other.once({ scope: 'test', idempotencyKey: idOf(number) }, () => 'first')
    },
    call: (number) =>
      hf.once({ scope: 'test', idempotencyKey: idOf(number) }, () => {
        hasBegunWork = true // it has locked its new record
        return 'second'
      }),
    compete: async () => hasBegunWork || query('delete from holdfast.holdfast_idempotency_record'),
  })
  expect(new Set(outcomes)).toEqual(new Set(['first', 'second']))
})

it('updates a row or reports a conflict, while that row reaches the expected version', async () => {
  await using opened = await open()
  const { hf, query } = opened
  await query('create table dish (id text primary key, name text, version integer not null)')
  const outcomes = await opened.atEachRoundTrip({
    prepare: (number) => query(`insert into dish values ('${idOf(number)}', 'soup', 1)`),
    call: (number) => updateVersioned(hf, 'dish', { id: idOf(number) }, 2, { name: 'stew' }),
    compete: (number) => query(`update dish set version = 2 where id = '${idOf(number)}'`),
  })
  expect(new Set(outcomes)).toEqual(new Set(['3', 'VERSION_CONFLICT']))
})

describe('over Thrift', () => {
  async function clientFor({ hf, checkout }: Opened) {
    const server = await serve(hf[INTERNALS].store, { work: [checkout] })
    return { client: await clientOf(server), [Symbol.asyncDispose]: () => server.stop() }
  }

  it('signals a requested saga, while a worker turns the request into the saga', async () => {
    await using opened = await open()
    await using served = await clientFor(opened)
    const { other, otherCheckout, query } = opened
    const outcomes = await opened.atEachRoundTrip({
      prepare: (number) => query(`select holdfast.holdfast_start('checkout', id => '${idOf(number)}')`),
      call: (number) => served.client.call(signalSaga, { id: idOf(number), name: 'paid' }),
      // Like a worker, but without waiting for the call's own locks.
      compete: (number) =>
        other.transaction(async (tx) => {
          const taken = await tx.query(`
            delete from holdfast.holdfast_work_request
            where request_id in (select request_id from holdfast.holdfast_work_request for update skip locked)
            returning 1`)
          if (taken.length > 0) await otherCheckout.start(tx, undefined, { id: idOf(number) })
        }),
    })
    expect(outcomes).toEqual(outcomes.map(() => ({ success: true })))
    expect(await opened.column(SIGNALLED)).toEqual(
      expect.arrayContaining(outcomes.map((_, number) => idOf(number))),
    )
  })

  it('reads a stuck saga without waiting for its end, while an operator resumes it', async () => {
    await using opened = await open()
    await using served = await clientFor(opened)
    const { other, otherCheckout, query } = opened
    const setPhase = (number: number, phase: string) =>
      query(`update holdfast.holdfast_work set phase = '${phase}' where id = '${idOf(number)}'`)
    const outcomes = await opened.atEachRoundTrip({
      prepare: (number) =>
        otherCheckout.start(other, undefined, { id: idOf(number) }).then(() => setPhase(number, 'stuck')),
      call: (number) => served.client.call(readWork, { id: idOf(number) }),
      compete: (number) => setPhase(number, 'forward'),
    })
    expect(outcomes).toMatchObject(outcomes.map(() => ({ success: { state: 'queued' } })))
  })
})
