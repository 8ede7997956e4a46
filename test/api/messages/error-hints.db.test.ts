/** An application's error means the same in a handler as in a job. */
import * as v from 'valibot'
import { describe, expect, it } from 'vitest'
import { inThisRun, storeKinds } from '#support/stores'
import { until } from '#support/wait'
import { createAdmin } from '../../../src/api/entries/admin.ts'
import { HoldfastError } from '../../../src/index.ts'
import { freshShop, Order, record } from './shop.ts'

const QUICK = { initialDelayMs: 1, maxDelayMs: 1, maxAttempts: 3 }
const failure = (hints: object) => Object.assign(new Error('no'), hints)
const isClosed = (error: unknown) => Object(error).reason === 'closed'

describe.each(inThisRun(storeKinds))('errors on %s', (kind) => {
  async function open() {
    const shop = await freshShop(kind)
    const admin = createAdmin(shop.hf)
    const place = (...ns: number[]) =>
      shop.hf.transaction(async (tx) => {
        for (const n of ns) await shop.orders.publish(tx, 'placed', { id: 'a', n })
      })
    return { ...shop, admin, place, dead: async () => (await admin.deadLetters())?.items ?? [] }
  }

  it.each([
    ['final: true', { final: true }, isClosed, 1],
    ['an error that isFinal accepts', { reason: 'closed' }, isClosed, 1],
    ['another error', { final: 'yes', reason: 'slow' }, isClosed, 3],
    ['isUnavailable: true', { isUnavailable: true }, isClosed, 6],
  ])(
    'gives a job and a handler the same number of attempts after %s',
    async (_, hints, isFinal, attempts) => {
      const { hf, orders, effects, place, dead } = await open()
      const calls = { job: 0, handler: 0 }
      const call = (caller: keyof typeof calls) => {
        if (++calls[caller] <= 5) throw failure(hints)
      }
      const retry = { ...QUICK, isFinal }
      const job = hf.job('job', () => call('job'), { retry })
      const consumer = orders.consumer(
        'c',
        { placed: (tx, { n }) => (n === 1 ? call('handler') : record(tx, 'next')) },
        { retry },
      )
      await hf.worker([job, consumer]).start()
      await place(1, 2)
      await (await job.start(hf, undefined)).result().catch(() => {})
      await until(async () => (await effects()).length === 1)
      expect(calls).toEqual({ job: attempts, handler: attempts })
      expect((await dead()).map((letter) => letter.attempts)).toEqual(attempts > 3 ? [] : [attempts])
    },
  )

  it('handles the events of a batch one by one after a final error', async () => {
    const { hf, orders, effects, place, dead } = await open()
    const sizes: number[] = []
    const consumer = orders.batchConsumer('c', async (tx, events) => {
      if (events.some(({ data }) => data.n === 2)) sizes.push(events.length)
      for (const { data } of events)
        await (data.n === 2 ? Promise.reject(failure({ final: true })) : record(tx, `${data.n}`))
    })
    await place(0, 1, 2, 3)
    await hf.worker([consumer]).start()
    await until(async () => (await effects()).length === 3)
    expect([await effects(), sizes.length, sizes.at(-1), (await dead()).length]).toEqual([
      ['0', '1', '3'],
      2,
      1,
      1,
    ])
  })

  it.each([
    [
      'a Holdfast error that would fail a job permanently',
      new HoldfastError('UNSUPPORTED', { reason: 'not yet' }),
      undefined,
    ],
    ['an error for which isFinal throws', new Error('no'), () => expect.unreachable()],
  ])('retries a handler after %s', async (_, error, isFinal) => {
    const { hf, orders, effects, place, dead } = await open()
    const consumer = orders.consumer(
      'c',
      { placed: (tx, _, { attempt }) => (attempt < 3 ? Promise.reject(error) : record(tx, 'done')) },
      { retry: { ...QUICK, isFinal } },
    )
    await hf.worker([consumer]).start()
    await place(1)
    await until(async () => (await effects()).length + (await dead()).length === 1)
    expect(await effects()).toEqual(['done'])
  })

  it('keeps retrying an event of an undeclared type until a deploy, even if isFinal returns true for every error', async () => {
    const { hf, admin, dead } = await open()
    const define = (events: Record<string, typeof Order>) =>
      hf.topic('news', { events, key: (data) => v.parse(Order, data).id })
    await define({ added: Order }).publish(hf, 'added', { id: 'a', n: 1 })
    await hf
      .worker([define({ old: Order }).consumer('c', { old() {} }, { retry: { isFinal: () => true } })])
      .start()
    await until(async () => (await admin.overview()).warnings.some(({ kind }) => kind === 'handler'))
    expect(await dead()).toEqual([])
  })

  it('lets later events overtake one whose service is unavailable, with whileRetrying: skip', async () => {
    const { hf, orders, effects, place } = await open()
    const consumer = orders.consumer(
      'c',
      {
        placed: (tx, { n }) =>
          n === 1 ? Promise.reject(failure({ isUnavailable: true })) : record(tx, `${n}`),
      },
      { whileRetrying: 'skip' },
    )
    await hf.worker([consumer]).start()
    await place(1, 2)
    await expect.poll(effects).toEqual(['2'])
  })
})
