/** Code that changes what Holdfast has passed to it, and then runs again. */
import { HoldfastError } from 'holdfast'
import { sagaStep } from 'holdfast/http'
import { describe, expect, it } from 'vitest'
import { z } from 'zod'
import { inThisRun, storeKinds } from '#support/stores'
import { refuse, retry } from './endings/shop.ts'
import { freshShop } from './messages/shop.ts'

class Payment {
  amount: number
  constructor(amount: number) {
    this.amount = amount
  }
}

/**
 * Returns a function that mutates each of its arguments by deducting a fee. Its first two calls throw a
 * conflict.
 */
function feeTaker() {
  const conflicts = [
    new HoldfastError('VERSION_CONFLICT', { table: 'account', expected: '1', actual: '2' }),
    new HoldfastError('DEADLOCK', undefined),
  ]
  const booked: number[] = []
  function take(...payments: unknown[]): void {
    for (const payment of payments as Payment[]) payment.amount -= 3
    if (conflicts.length > 0) throw conflicts.pop()
    booked.push(...(payments as Payment[]).map(({ amount }) => amount))
  }
  return { take, booked }
}

describe.each(inThisRun(storeKinds))('on %s, each rerun of a callback gets a fresh copy', (kind) => {
  it.for([
    ['do', 'compensate'],
    ['try', 'confirm'],
    ['try', 'cancel'],
  ])('of its input in the phases %s and %s of sagaStep', async (phases) => {
    const { hf } = await freshShop(kind)
    const [first, second] = [feeTaker(), feeTaker()]
    function begin(_tx: unknown, payment: Payment) {
      expect(payment).toBeInstanceOf(Payment)
      first.take(payment)
      return { amount: 50 }
    }
    const end = (_tx: unknown, input: unknown, { forward }: { forward?: unknown }) =>
      second.take(input, forward)
    const route = sagaStep(hf, {
      schema: z.object({ amount: z.number() }).transform(({ amount }) => new Payment(amount)),
      ...(phases[0] === 'do' ? { do: begin, compensate: end } : { try: begin, confirm: end, cancel: end }),
    })
    for (const phase of phases) {
      const headers = {
        'content-type': 'application/json',
        'holdfast-saga': 'pay',
        'holdfast-step': 'book',
        'holdfast-phase': phase,
        'holdfast-epoch': '1',
      }
      await route(new Request('http://accounts', { method: 'POST', headers, body: '{"amount":100}' }))
    }
    expect([first.booked, second.booked]).toEqual([[97], [97, 47]])
  })

  it("of a step's declared input, and of the result that a compensation gets", async () => {
    const { hf } = await freshShop(kind)
    const [step, ofStep, ofTransaction, ofChild] = [feeTaker(), feeTaker(), feeTaker(), feeTaker()]
    const compensateRetry = retry(3)
    const child = hf.job('child', (_: Payment) => ({ amount: 50 }))
    const saga = hf.saga('pay', async (s) => {
      await s.step('a', [{ amount: 100 }], ({ input }) => step.take(input[0]), { retry: retry(3) })
      await s.step('b', { amount: 100 }, () => new Map([['fee', { amount: 50 }]]), {
        compensate: ({ input, result }) => ofStep.take(input, result?.get('fee')),
        compensateRetry,
      })
      await s.transaction('c', () => ({ amount: 50 }), {
        compensate: (_tx, { result }) => ofTransaction.take(result),
      })
      await s.child(
        'd',
        child,
        { amount: 100 },
        {
          compensate: ({ input, result }) => ofChild.take(input, result),
          compensateRetry,
        },
      )
      await s.step('ship', () => refuse())
    })
    await saga.start(hf, undefined)
    await hf.worker([saga, child]).drain()
    expect([step, ofStep, ofTransaction, ofChild].map(({ booked }) => booked)).toEqual([
      [97],
      [97, 47],
      [47],
      [97, 47],
    ])
  })

  it('of a declared input that keeps its types and cycles', async () => {
    const { hf } = await freshShop(kind)
    const order = {
      at: new Date(0),
      tags: new Set(['a']),
      bytes: Buffer.from('a'),
      payment: new Payment(1),
      self: {},
    }
    order.self = order
    const seen: (typeof order)[] = []
    const saga = hf.saga('pay', (s) => s.step('a', order, ({ input }) => void seen.push(input)))
    await saga.start(hf, undefined)
    await hf.worker([saga]).drain()
    expect(seen).toStrictEqual([order])
    for (const key of ['at', 'tags', 'bytes', 'self'] as const) expect(seen[0]?.[key]).not.toBe(order[key])
  })

  const TOPIC = { events: { paid: z.object({ amount: z.number() }) }, key: () => 'k' }
  const HEADERS = { headers: { amount: '50' } }

  it('of the data and the headers of an event', async () => {
    const { hf } = await freshShop(kind)
    const [single, batch] = [feeTaker(), feeTaker()]
    const topic = hf.topic('payments', TOPIC)
    const worker = hf.worker([
      topic.consumer('single', { paid: (_tx, data, { headers }) => single.take(data, headers) }),
      topic.batchConsumer('batch', (_tx, [event]) => batch.take(event?.data, event?.headers)),
    ])
    await hf.transaction((tx) => topic.publish(tx, 'paid', { amount: 100 }, HEADERS))
    await worker.drain()
    expect([...single.booked, ...batch.booked]).toEqual([97, 47, 97, 47])
  })
})
