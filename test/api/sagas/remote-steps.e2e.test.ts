/** The options and the errors of `s.http` and `s.thrift`, as the author of a saga sees them. */
import { HoldfastError, type SagaContext } from 'holdfast'
import { sagaStep } from 'holdfast/http'
import * as v from 'valibot'
import { describe, expect, it, onTestFinished, vi } from 'vitest'
import { freshHoldfast } from '#support/fresh-holdfast'
import { holdfast as cli } from '../../cli/run.ts'

const log = { warn() {}, error() {} }
const ONCE = { maxAttempts: 1 }

function refuse(): never {
  throw new HoldfastError('STEP_REFUSED', { reason: 'sold_out' })
}

/** Opens a service that runs sagas, and a payment service with its own database. */
async function openServices(onCharge = () => {}) {
  const orders = await freshHoldfast('sqlite', { log })
  const payments = await freshHoldfast('sqlite', { log })
  onTestFinished(async () => {
    for (const db of [orders, payments]) await db[Symbol.asyncDispose]()
  })
  const effects: string[] = []
  const route = sagaStep(payments.hf, {
    schema: v.object({ cents: v.number() }),
    do() {
      onCharge()
      effects.push('charge')
    },
    compensate: () => void effects.push('refund'),
  })
  const send: typeof fetch = (url, init) => route(new Request(url, init))
  async function start(code: (s: SagaContext) => Promise<unknown>) {
    const checkout = orders.hf.saga('checkout', code)
    const handle = await checkout.start(orders.hf, undefined, { id: 'o-1' })
    const worker = orders.hf.worker([checkout])
    await worker.drain()
    return { handle, worker }
  }
  return {
    orders,
    payments,
    effects,
    call: { url: 'http://payments/pay', input: { cents: 30 }, fetch: send },
    start,
    run: async (code: Parameters<typeof start>[0]) => (await start(code)).handle.result(),
  }
}

describe('the `compensate` option', () => {
  it('is required by s.http before anything is sent', async () => {
    const { run, call, effects } = await openServices()
    // @ts-expect-error
    await expect(run((s) => s.http('charge', call))).rejects.toThrow('compensate is required')
    expect(effects).toEqual([])
  })

  it('is required by s.thrift, and in a branch', async () => {
    const { run } = await openServices()
    const call = { url: 'thrift://127.0.0.1:1/pay' }
    // @ts-expect-error
    const result = run((s) => s.all('both', { pay: (b) => b.thrift('charge', call) }))
    await expect(result).rejects.toThrow('compensate is required')
  })

  it.each([
    [true, ['charge', 'refund']],
    [false, ['charge']],
  ])('with the value %s has the effects %j if the saga fails', async (compensate, expected) => {
    const { run, call, effects } = await openServices()
    const result = run(async (s) => {
      await s.http('charge', { ...call, compensate })
      await s.step('reserve', refuse)
    })
    await expect(result).rejects.toThrow('sold_out')
    expect(effects).toEqual(expected)
  })

  it('is not needed after the pivot, even in a branch', async () => {
    const { run, call, effects } = await openServices()
    await run(async (s) => {
      const forward = await s.pivot('ship', () => {})
      await forward.http('charge', call)
      await forward.all('extras', { tip: (b) => b.http('tip', call) })
    })
    expect(effects).toEqual(['charge', 'charge'])
  })

  it('is not needed to replay a call that is in the journal', async () => {
    const { start, call, effects } = await openServices()
    let options: object = { compensate: false }
    let runs = 0
    const { handle, worker } = await start(async (s) => {
      runs += 1
      await s.http('charge', { ...call, ...options } as never)
      await s.receive('go')
    })
    options = {}
    await handle.signal('go', null)
    await worker.drain()
    await handle.result()
    expect({ runs, effects }).toEqual({ runs: 2, effects: ['charge'] })
  })
})

it("gives a request the attempt's full timeout of 60 seconds", async () => {
  const { run, call } = await openServices()
  using timers = vi.spyOn(globalThis, 'setTimeout')
  let reason: unknown
  const expire: typeof fetch = async (_url, init) => {
    // Wait until the timers exist, because Holdfast sets long ones only after 10 ms. Then fire the last 60 s
    // timer, which is the request's and not the attempt's.
    await new Promise((resolve) => setTimeout(resolve, 20))
    timers.mock.calls.findLast(([, ms]) => ms === 60_000)?.[0]()
    reason = init?.signal?.reason
    throw reason
  }
  await expect(
    run((s) => s.http('charge', { ...call, fetch: expire, compensate: false, retry: ONCE })),
  ).rejects.toThrow()
  expect(reason).toMatchObject({ name: 'TimeoutError' })
})

describe('the error message of a failed remote call', () => {
  const hang: typeof fetch = (_url, init) =>
    new Promise((_, reject) => init?.signal?.addEventListener('abort', () => reject(init.signal?.reason)))

  it.each<[cause: string, options: object, onCharge?: () => void]>([
    ['the step was refused: sold_out', {}, refuse],
    ['the input does not match the schema: $.cents: not given', { input: { amount: 30 } }],
    [
      'the input does not match the schema: $.cents: a string that does not fit the schema (expected number)',
      { input: { cents: 'a secret' } },
    ],
    [
      'http://payments/pay responded with 500: the log of the participant has the cause',
      {},
      () => JSON.parse(''),
    ],
    [
      'an attempt did not finish within 50 ms; check the service that it calls, or raise its timeoutMs',
      { fetch: hang, timeoutMs: 50 },
    ],
  ])('names the step once, followed by the cause "%s"', async (cause, options, onCharge) => {
    const { run, call, orders } = await openServices(onCharge)
    const sentence = `step "charge" failed: ${cause}`
    await expect(
      run((s) => s.http('charge', { ...call, compensate: false, retry: ONCE, ...options })),
    ).rejects.toMatchObject({
      message: `saga "o-1" failed: ${sentence}`,
      details: { error: { message: sentence } },
    })
    const { out } = await cli(['sagas', 'show', 'o-1', '--store', orders.url])
    expect(out.replaceAll(/\s+/g, ' ')).toContain(sentence)
    expect(out).not.toMatch(/of saga|secret/)
  })

  it('names the step and the cause if a compensation has failed', async () => {
    const { run, call, payments } = await openServices()
    const result = run(async (s) => {
      await s.http('charge', { ...call, compensate: true })
      await s.step('forget', () => payments.query('delete from holdfast_idempotency_record returning id'))
      await s.step('reserve', refuse)
    })
    await expect(result).rejects.toThrow(
      'is stuck: the compensation of step "charge" failed: the participant has no record that the step succeeded',
    )
  })
})

it('compensates with the input of the call, even if the saga has changed that object since', async () => {
  const { run, payments, call } = await openServices()
  const refunds: unknown[] = []
  const route = sagaStep(payments.hf, { do() {}, compensate: (_tx, input) => void refunds.push(input) })
  const failed = run(async (s) => {
    const input = { cents: 30 }
    await s.http('charge', {
      ...call,
      input,
      fetch: (url, init) => route(new Request(url, init)),
      compensate: true,
    })
    await s.step('tip', input, () => {}, { compensate: (context) => void refunds.push(context.input) })
    input.cents = 0
    refuse()
  })
  await expect(failed).rejects.toThrow('sold_out')
  expect(refunds).toEqual([{ cents: 30 }, { cents: 30 }])
})
