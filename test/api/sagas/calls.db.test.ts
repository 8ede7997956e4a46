import * as v from 'valibot'
import { describe, expect, expectTypeOf, it } from 'vitest'
import { inThisRun, storeKinds } from '#support/stores'
import { sagaStep } from '../../../src/api/entries/http.ts'
import { advance } from '../../../src/api/entries/testing.ts'
import type { TwoPhaseCoordinator } from '../../../src/api/entries/two-phase.ts'
import {
  defineSagaReplies,
  type Holdfast,
  HoldfastError,
  replyToSaga,
  type SagaContext,
  type SagaDefinition,
  sagaHandler,
  silentLog,
  sql,
} from '../../../src/index.ts'
import { freshShop, Order, record } from '../messages/shop.ts'

const once = { retry: { maxAttempts: 1 } }
const fails = (s: SagaContext) => s.step('fail', () => Promise.reject(new Error('no')), once)

describe.each(inThisRun(storeKinds))('hf.saga on %s', (kind) => {
  it('compensates committed transactions on both databases, and not one that rolled back', async () => {
    const [{ hf, effects }, other] = [await freshShop(kind), await freshShop('sqlite')]
    const book = hf.saga('book', async (s) => {
      const step = (name: string, on: typeof hf) =>
        s.transaction(
          name,
          async (tx) => {
            await record(tx, name)
            if (name === 'sold out') throw new Error(name)
          },
          { ...once, on, compensate: (tx) => record(tx, `release ${name}`) },
        )
      await step('here', hf)
      await step('there', other.hf)
      await step('sold out', other.hf).catch(() => step('sold out', hf))
    })
    const handle = await hf.transaction((tx) => book.start(tx, undefined))
    await hf.worker([book]).drain()
    await expect(book.get(handle.id).result()).rejects.toMatchObject({ code: 'WORK_FAILED' })
    expect(await effects()).toEqual(['here', 'release here'])
    expect(await other.effects()).toEqual(['there', 'release there'])
  })

  it('logs a saga that has failed, although nobody awaits it', async () => {
    const warnings: unknown[] = []
    const { hf } = await freshShop(kind, {
      log: { ...silentLog, error: (...line: unknown[]) => void warnings.push(line) },
    })
    const buggy = hf.saga('buggy', () => Promise.reject(new TypeError('a bug')))
    await buggy.start(hf, undefined, { id: 'b-1' })
    await hf.worker([buggy]).drain()
    expect(warnings).toEqual([
      [
        expect.stringMatching(/^saga failed permanently/),
        expect.objectContaining({ saga: 'b-1', reason: 'TypeError: a bug' }),
      ],
    ])
  })

  it('passes an identical step result to the first run, a replay and the compensation', async () => {
    const { hf } = await freshShop(kind)
    const row = { id: 7n, at: new Date(5), receipt: Buffer.from('ok') }
    const seen: unknown[] = []
    const checkout = hf.saga('checkout', async (s, input: typeof row) => {
      const charged = await s.step(
        'charge',
        () => ({ ...input, total: { toJSON: (): string => '1.50' }, save() {} }),
        {
          compensate: ({ result }) => void seen.push(result),
        },
      )
      expectTypeOf(charged).toEqualTypeOf<{
        id: bigint
        at: Date
        receipt: typeof row.receipt
        total: string
      }>()
      seen.push(charged)
      await s.sleep('replay', 60_000)
      await fails(s)
    })
    await checkout.start(hf, row)
    const worker = hf.worker([checkout])
    await worker.drain()
    await advance(worker, 60_000)
    expect(seen).toStrictEqual(Array(3).fill({ ...row, total: '1.50' }))
  })

  it('runs a child, receives a signal, and continues after the pivot', async () => {
    const { hf, effects } = await freshShop(kind)
    const double = hf.saga('double', async (_s, n: bigint) => n * 2n)
    const parent = hf.saga('parent', async (s) => {
      const { n, at } = await s.all('both', {
        n: (b) => b.child('double', double, 2n),
        at: (b) => b.receive('go') as Promise<Date>,
      })
      const forward = await s.pivot('pay', () => at)
      await forward.race('end', { only: (b) => b.transaction('note', (tx) => record(tx, `${n}`)) })
      return forward.result
    })
    const handle = await parent.start(hf, undefined)
    await hf.transaction((tx) => handle.signal(tx, 'go', new Date(9)))
    await hf.worker([parent, double]).drain()
    expect(await handle.result()).toEqual(new Date(9))
    expect(await effects()).toEqual(['4'])
  })

  it('sends a command, receives a later reply, and sends the compensation', async () => {
    const { hf, orders, effects } = await freshShop(kind)
    const replies = defineSagaReplies(hf, 'replies')
    let address: string | undefined
    let answer: unknown
    const kitchen = orders.consumer('kitchen', {
      placed: sagaHandler(hf, (tx, order, { sagaId, replyTo }) => {
        address = replyTo
        return record(tx, `cook ${order.n} for ${sagaId}`)
      }),
      cancelled: sagaHandler(hf, (tx, order) => record(tx, `stop ${order.n}`)),
    })
    const dinner = hf.saga('dinner', async (s) => {
      const order = { id: 'a', n: 1 }
      const reply = { on: replies, schema: v.date() }
      answer = (
        await s.message('cook', orders, 'placed', order, {
          reply,
          compensate: { type: 'cancelled', data: order },
        })
      ).getTime()
      await fails(s)
    })
    await dinner.start(hf, undefined, { id: 'd' })
    const worker = hf.worker([dinner, kitchen, replies])
    await worker.drain()
    await hf.transaction((tx) => replyToSaga(hf, tx, address, new Date(3)))
    await worker.drain()
    expect(answer).toBe(3)
    expect(await effects()).toEqual(['cook 1 for d', 'stop 1'])
  })

  it('runs schedules in their time zone, and only the latest missed tick', async () => {
    const { hf, effects } = await freshShop(kind)
    const hourOf = (tick: Date) => `${tick.getUTCHours()}:${tick.getUTCMinutes()}`
    const report = hf.saga('report', (s, tick: Date) =>
      s.transaction('run', (tx) => record(tx, `saga ${hourOf(tick)}`)),
    )
    const nightly = hf.cron('nightly', '0 3 * * *', (tx, tick) => record(tx, hourOf(tick)), {
      timezone: 'Asia/Kathmandu',
    })
    const worker = hf.worker([nightly, report, hf.cron('daily', '0 3 * * *', report)])
    await advance(worker, 3 * 86_400_000)
    expect((await effects()).sort()).toEqual(['21:15', 'saga 3:0'])
  })
})

it('skips a command and its compensation if they arrive out of order, and runs a duplicate only once', async () => {
  const { hf, orders, effects } = await freshShop('sqlite')
  const handler = sagaHandler(hf, (tx, _order: unknown, { sagaId }) => record(tx, sagaId))
  for (const [saga, phase, epoch] of [
    ['late', 'compensate', 1],
    ['late', 'do', 1],
    ['twice', 'do', 2],
    ['twice', 'do', 2],
    ['twice', 'compensate', 1],
  ] as const) {
    const headers = {
      'holdfast-saga': saga,
      'holdfast-step': 's',
      'holdfast-phase': phase,
      'holdfast-epoch': `${epoch}`,
    }
    await hf.transaction((tx) => orders.publish(tx, 'placed', { id: 'a', n: 1 }, { headers }))
  }
  await hf.worker([orders.consumer('kitchen', { placed: handler })]).drain()
  expect(await effects()).toEqual(['twice', 'twice'])
})

it('calls a sagaStep, keeps the types of its result, and lets workers prune its records', async () => {
  const [{ hf }, payments] = [await freshShop('sqlite'), await freshShop('sqlite')]
  const route = sagaStep(payments.hf, {
    schema: Order,
    async do(tx, { n }) {
      if (n > 1) throw new HoldfastError('STEP_REFUSED', { reason: 'no_money' })
      await record(tx, 'charge')
      return { id: 7n, at: new Date(1) }
    },
    compensate: (tx, _input, { forward }) => record(tx, `refund ${forward.id + 1n} ${forward.at.getTime()}`),
  })
  const call = {
    url: 'http://payments/charge',
    compensate: true,
    fetch: ((url, init) => route(new Request(url, init))) as typeof fetch,
  }
  let charged: unknown
  const pay = hf.saga('pay', async (s) => {
    charged = await s.http('charge', { ...call, input: { id: 'a', n: 1 } })
    await s.http('charge', { ...call, input: { id: 'a', n: 2 } })
  })
  await hf.worker([pay]).start()
  await expect(pay.run(undefined)).rejects.toThrow('no_money')
  expect(charged).toEqual({ id: 7n, at: new Date(1) })
  expect(await payments.effects()).toEqual(['charge', 'refund 8 1'])

  const records = () =>
    payments.hf.transaction((tx) => tx.query(sql`select 1 from holdfast_idempotency_record`))
  const worker = payments.hf.worker([])
  await advance(worker, 29 * 86_400_000)
  expect(await records()).toHaveLength(4)
  await advance(worker, 2 * 86_400_000)
  expect(await records()).toEqual([])
})

it('rejects bad definitions, starts and calls', async () => {
  const [{ hf, orders }, other] = [await freshShop('sqlite'), await freshShop('sqlite')]
  const foreign = other.hf.saga('foreign', async () => {})
  const calls: [string, (s: SagaContext) => Promise<unknown>][] = [
    ['on must be', (s) => s.transaction('a', () => {}, { on: {} as never })],
    ['unknown option "compensat"', (s) => s.step('a', () => {}, { compensat() {} } as never)],
    ['unknown option "compensate"', (s) => s.pivot('a', () => {}, { compensate() {} } as never)],
    ['unknown option "undo"', (s) => s.child('a', foreign, undefined, { undo: true } as never)],
    ['same hf', (s) => s.child('a', foreign, undefined)],
    ['result of hf.saga', (s) => s.child('a', orders as never, undefined)],
    ['result of hf.topic', (s) => s.message('a', 'orders' as never, 'placed', 1)],
    [
      'result of defineSagaReplies',
      (s) => s.message('a', orders, 'placed', { id: 'a', n: 1 }, { reply: {} as never }),
    ],
    ['result of createTwoPhase', (s) => s.twoPhase('a', hf as never, () => {})],
    // @ts-expect-error the event needs an id
    ['$.id', (s) => s.message('a', orders, 'placed', { n: 1 })],
    [
      'no event',
      (s) =>
        s.message(
          'a',
          orders,
          'placed',
          { id: 'a', n: 1 },
          // @ts-expect-error the topic has no such event
          { compensate: { type: 'gone', data: { id: 'a', n: 1 } } },
        ),
    ],
  ]
  const job = hf.saga('job', async (s, i: unknown) => calls[i as number]?.[1](s))
  await hf.worker([job]).start()
  for (const [i, [message]] of calls.entries()) await expect(job.run(i)).rejects.toThrow(message)
  await expect(job.start(other.hf, 0)).rejects.toThrow('another result of holdfast')
  await expect(job.start(hf, { total: { toJSON: () => '1' } })).rejects.toThrow('toJSON')
  expect(() => hf.cron('c', 'daily', () => {})).toThrow('cron expression')
  expect(() => hf.cron('c', '@daily', () => {}, { timezone: 'Mars/Base' })).toThrow('timezone')
  expect(() => hf.cron('c', '@daily', foreign as never)).toThrow('same hf')
})

it('infers the type of tx from the database on which a step runs', () => {
  type Both = TwoPhaseCoordinator<{ a: Holdfast<'a'>; b: Holdfast<'b'> }>
  const code = async (
    s: SagaContext<'a'>,
    b: Holdfast<'b'>,
    both: Both,
    child: SagaDefinition<'a', number, Date>,
  ) => {
    const own = await s.transaction('own', (tx) => tx, { compensate: (tx) => tx satisfies 'a' })
    const other = await s.transaction('other', (tx) => tx, {
      on: b,
      compensate: (tx, { result }) => [tx satisfies 'b', result satisfies 'b' | undefined],
    })
    const all = await s.twoPhase('all', both, (tx) => tx, { compensate: (tx) => tx.b satisfies 'b' })
    const some = await s.twoPhase('some', both, (tx) => tx, { only: ['b'] })
    const forward = await s.pivot('pivot', () => {})
    const last = await forward.transaction('last', (tx) => tx, { on: b })
    return { own, other, all, some, last, child: await s.child('child', child, 1) }
  }
  expectTypeOf(code).returns.resolves.toEqualTypeOf<{
    own: 'a'
    other: 'b'
    all: { readonly a: 'a'; readonly b: 'b' }
    some: { readonly b: 'b' }
    last: 'b'
    child: Date
  }>()
})
