/** Follows the advice of Holdfast's errors and warnings while work is in progress, and counts the effects. */
import { copyFileSync } from 'node:fs'
import {
  type Holdfast,
  HoldfastError,
  type JobContext,
  type OwnTransaction,
  sagaHandler,
  silentLog,
} from 'holdfast'
import { createAdmin } from 'holdfast/admin'
import { callStep, sagaStep } from 'holdfast/http'
import * as v from 'valibot'
import { describe, expect, it, vi } from 'vitest'
import { openSqlite } from '#support/sqlite'
import { storeKinds } from '#support/stores'
import { emptyAddress, freshShop, openShop, record } from '../messages/shop.ts'

type Hf = Holdfast<OwnTransaction>
type Phase = 'do' | 'compensate'

function deployPayments(url: string, ...wrapped: ('charge' | 'refund')[]) {
  const warn = vi.fn()
  const { hf } = openShop(url, { log: { ...silentLog, warn } })
  const payments = hf.topic('payments', { events: { charge: v.string(), refund: v.string() }, key: String })
  function handlerOf(type: 'charge' | 'refund') {
    const handler = (tx: OwnTransaction, id: string) => record(tx, `${type} ${id}`)
    return wrapped.includes(type) ? sagaHandler(hf, handler) : handler
  }
  const order = hf.saga('order', async (s, id: string) => {
    await s.message('charge', payments, 'charge', id, { compensate: { type: 'refund', data: id } })
    await s.receive('shipped')
  })
  const bank = payments.consumer('bank', { charge: handlerOf('charge'), refund: handlerOf('refund') })
  const drain = () => hf.worker([order, bank]).drain()
  return {
    warn,
    place: (id: string) => order.start(hf, id, { id }).then(drain),
    cancel: (id: string) => order.get(id).cancel().then(drain),
  }
}

function callRoute(
  route: (request: Request) => Promise<Response>,
  step: string,
  input: string,
  phase: Phase = 'do',
) {
  const fetch = (...request: ConstructorParameters<typeof Request>) => route(new Request(...request))
  return callStep('http://bank/', { saga: 'order-1', step, phase, epoch: 1n, input, fetch })
}

const topicOf = (hf: Hf) => hf.topic('items', { events: { billed: v.string() }, key: () => 'one' })

/** Calls that take effect once per `name`, and that a job must therefore not make twice with the same one. */
const NAMED_CALLS: Record<
  string,
  (hf: Hf, job: JobContext<OwnTransaction>, name: string, item: string) => Promise<unknown>
> = {
  'the name of a transaction': (_, job, name, item) => job.transaction(name, (tx) => record(tx, item)),
  'the scope of once': (hf, { idempotencyKey }, scope, item) =>
    hf.once({ scope, idempotencyKey }, (tx) => record(tx, item)),
  'the step of callStep': (hf, _, step, item) =>
    callRoute(sagaStep(hf, { schema: v.string(), do: record }), step, item),
  'the id of an event': (hf, _, id, item) => topicOf(hf).publish(hf, 'billed', item, { id }),
}

describe.each(storeKinds)('on %s', (kind) => {
  it('refunds every order if sagaHandler is added in one deploy', async () => {
    const { url, effects } = await freshShop(kind)
    const plain = deployPayments(url)
    for (const id of ['a', 'b']) await plain.place(id)
    await plain.cancel('a')

    const wrapped = deployPayments(url, 'charge', 'refund')
    await wrapped.place('c')
    for (const id of ['b', 'c']) await wrapped.cancel(id)
    expect(await effects()).toEqual(['charge a', 'charge b', 'refund a', 'charge c', 'refund b', 'refund c'])
    expect([plain.warn.mock.calls, wrapped.warn.mock.calls]).toEqual([[], []])
  })

  it('warns once about an HTTP compensation without a record, but not after a refusal', async () => {
    const warn = vi.fn()
    const { hf } = await freshShop(kind, { log: { ...silentLog, warn } })
    const declined = new HoldfastError('STEP_REFUSED', { reason: 'declined' })
    const route = sagaStep(hf, { do: () => Promise.reject(declined), compensate() {} })
    await expect(callRoute(route, 'refused', 'a')).rejects.toMatchObject({ code: 'STEP_REFUSED' })
    for (const step of ['refused', 'unknown', 'unknown']) await callRoute(route, step, 'a', 'compensate')
    expect(warn.mock.calls).toMatchObject([
      [expect.stringContaining('no record'), { saga: 'order-1', step: 'unknown' }],
    ])
  })

  describe.each(Object.entries(NAMED_CALLS))('a job that has used %s twice', (_, call) => {
    it.each([
      ['has each effect once if the fix keeps the first one', ['b'], ['a', 'b']],
      ['repeats an effect if the fix changes both', ['a', 'b'], ['a', 'a', 'b']],
    ])('%s', async (_, changed, expected) => {
      const { hf, effects } = await freshShop(kind)
      let renamed: string[] = []
      const bill = hf.job('bill', async (_input: undefined, job) => {
        for (const item of ['a', 'b'])
          await call(hf, job, job.idempotencyKey + (renamed.includes(item) ? item : ''), item)
      })
      const worker = hf.worker([bill, topicOf(hf).consumer('ledger', { billed: record })])
      const started = await bill.start(hf, undefined)
      await worker.drain()
      const advice = await started.result().catch(String)

      renamed = changed
      await createAdmin(hf).run({ action: 'work.retry', filter: { ids: [started.id] } }, { actor: 'ann' })
      await worker.drain()
      expect(await effects()).toEqual(expected)
      expect(advice).toMatch(/keep (that of|the old name for) the first/)
    })
  })
})

it.each([
  ['keeps the latest commits if it is moved with its -wal file', ['', '-wal'], ['order']],
  ['loses the latest commits if it is moved alone', [''], []],
])('an SQLite file that was not closed %s', async (_, suffixes, expected) => {
  const created = await freshShop('sqlite')
  const file = openSqlite(created.url.slice('sqlite:'.length))
  file.exec('pragma wal_checkpoint(truncate)')
  await created.hf.transaction((tx) => record(tx, 'order'))
  const moved = await emptyAddress('sqlite')
  const [from, to] = [created.url, moved].map((url) => url.slice('sqlite:'.length))
  for (const suffix of suffixes) copyFileSync(from + suffix, to + suffix)
  file.close()
  expect(await openShop(moved).effects()).toEqual(expected)
})
