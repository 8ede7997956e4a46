/** `rate` and `ratePerKey` count every attempt of a job, and the start of a saga. */
import type { JobContext } from 'holdfast'
import { advance } from 'holdfast/testing'
import { describe, expect, it } from 'vitest'
import { inThisRun, storeKinds } from '#support/stores'
import { until } from '#support/wait'
import { freshShop, openShop } from '../messages/shop.ts'

const HOUR = 3_600_000
const QUICKLY = { initialDelayMs: 1, maxDelayMs: 1 }
const inputs = (length: number) => Array.from({ length }, (_, input) => ({ input }))
const perHour = (limit: number) => ({ limit, perMs: HOUR })

describe.each(inThisRun(storeKinds))('a rate limit on %s', (kind) => {
  it.for([
    ['rate', { rate: perHour(5) }, 5],
    ['ratePerKey', { ratePerKey: perHour(2) }, 8],
    ['both', { rate: perHour(7), ratePerKey: perHour(2) }, 7],
  ] as const)(
    'limits the jobs per window in a backlog with four keys (option: %s)',
    async ([, limits, perWindow]) => {
      const { hf } = await freshShop(kind)
      const sent: number[] = []
      const mail = hf.job('mail', (n: number) => void sent.push(n % 4), {
        ...limits,
        key: (n) => `customer-${n % 4}`,
      })
      await mail.startMany(hf, inputs(40))
      const worker = hf.worker([mail])
      expect([await worker.drain(), sent.length]).toEqual([true, perWindow])
      expect(Math.max(...sent.map((key) => sent.filter((other) => other === key).length))).toBe(2)
      await advance(worker, HOUR)
      expect(sent).toHaveLength(2 * perWindow)
    },
  )

  it.for([
    ['rate', {}],
    ['rate', { retryAfterMs: 5, isUnavailable: true }],
    ['ratePerKey', {}],
  ] as const)(
    'set with %s also applies to retries, if the error has the fields %j',
    async ([option, fields]) => {
      const { hf } = await freshShop(kind)
      let calls = 0
      function work(_: number): never {
        calls += 1
        throw Object.assign(new Error('503'), fields)
      }
      const text = hf.job('text', work, { [option]: perHour(5), retry: QUICKLY })
      await text.startMany(hf, inputs(2))
      const worker = hf.worker([text])
      expect([await worker.drain(), calls]).toEqual([true, 5])
      await advance(worker, HOUR)
      expect(calls).toBe(10)
    },
  )

  it.for([
    ['rate', { rate: perHour(5) }],
    ['ratePerKey', { ratePerKey: perHour(5) }],
    ['rate and a limit per key', { rate: perHour(5), key: String, concurrencyPerKey: 1 }],
  ] as const)('set with %s does not let retries overtake jobs that were due earlier', async ([, limits]) => {
    const { hf } = await freshShop(kind)
    const attempts: number[] = []
    function work(n: number): void {
      attempts.push(n)
      if (n < 5) throw new Error('503')
    }
    const webhook = hf.job('webhook', work, { ...limits, retry: QUICKLY })
    await webhook.startMany(hf, inputs(15))
    const worker = hf.worker([webhook])
    const windows: number[][] = []
    for (let window = 0; window < 4; window++) {
      await advance(worker, window === 0 ? 0 : HOUR)
      windows.push(attempts.splice(0))
    }
    expect(windows.map((window) => window.filter((n) => n < 5).length)).toEqual([5, 0, 0, 5])
    expect(windows.flat()).toHaveLength(20)
  })

  it('still runs a retry first if it has a higher priority', async () => {
    const { hf } = await freshShop(kind)
    const attempts: string[] = []
    function work(name: string, { attempt }: JobContext): void {
      attempts.push(name)
      if (name === 'urgent' && attempt === 1) throw new Error('503')
    }
    const webhook = hf.job('webhook', work, { rate: perHour(1), retry: QUICKLY })
    await webhook.startMany(hf, [{ input: 'usual' }, { input: 'urgent', priority: 1 }])
    const worker = hf.worker([webhook])
    for (const ms of [0, HOUR, HOUR]) await advance(worker, ms)
    expect(attempts).toEqual(['urgent', 'urgent', 'usual'])
  })

  it.for([
    ['a key', 3, (name: string) => name.slice(0, 1)],
    ['more keys than the first read of a claim covers', 30, (name: string) => name.slice(0, -1)],
    ['a kind without keys', 1, undefined],
  ] as const)(
    'keeps jobs in order across retries with concurrencyPerKey: 1, given %s',
    async ([, keys, key]) => {
      const { hf } = await freshShop(kind)
      const attempts: string[] = []
      function work(name: string, { attempt }: JobContext): void {
        attempts.push(name)
        if (name.endsWith('a') && attempt === 1) throw new Error('503')
      }
      const limits = {
        rate: perHour(keys),
        concurrencyPerKey: 1,
        concurrencyPerWorker: 2,
        ...(key && { key }),
      }
      const webhook = hf.job('webhook', work, { ...limits, retry: QUICKLY })
      const names = inputs(keys).map(({ input }) => String(input))
      // Each key has a job `a`, which is retried, and a job `b`. The `b` jobs are queued in reverse key
      // order.
      const items = [...names.map((name) => `${name}a`), ...names.toReversed().map((name) => `${name}b`)]
      await webhook.startMany(
        hf,
        items.map((input) => ({ input })),
      )
      const worker = hf.worker([webhook])
      for (const ms of [0, HOUR, HOUR]) await advance(worker, ms)
      for (const name of names)
        expect(attempts.filter((one) => one.slice(0, -1) === name)).toEqual([
          `${name}a`,
          `${name}a`,
          `${name}b`,
        ])
    },
  )

  it("runs the jobs of other keys while one key's retry holds back a long backlog", async () => {
    const { hf } = await freshShop(kind)
    const attempts: string[] = []
    function work(receiver: string): void {
      attempts.push(receiver)
      if (receiver === 'down') throw new Error('503')
    }
    const limits = { rate: perHour(1), key: String, concurrencyPerKey: 1 }
    const webhook = hf.job('webhook', work, { ...limits, retry: QUICKLY })
    await webhook.startMany(hf, [...inputs(250).map(() => ({ input: 'down' })), { input: 'healthy' }])
    const worker = hf.worker([webhook])
    for (const ms of [0, HOUR, HOUR]) await advance(worker, ms)
    expect(attempts).toEqual(['down', 'healthy', 'down'])
  })

  it('applies across workers, and counts an attempt that a shutdown has interrupted', async () => {
    const { hf, url } = await freshShop(kind)
    let calls = 0
    const define = (one: typeof hf) =>
      one.job(
        'text',
        (_: number, { signal }) => {
          calls += 1
          return new Promise((_, reject) => signal.addEventListener('abort', reject))
        },
        { rate: perHour(5) },
      )
    const workers = [hf, openShop(url).hf].map((one) => one.worker([define(one)]))
    await define(hf).startMany(hf, inputs(3))
    for (const [i, worker] of workers.entries()) {
      await worker.start()
      await until(() => calls >= (i === 0 ? 3 : 5))
      await worker.stop({ drainTimeoutMs: 0 })
    }
    expect([await workers[0]?.drain(), calls]).toEqual([true, 5])
  })

  it('does not delay onFailure or its retries, although other jobs wait', async () => {
    const { hf } = await freshShop(kind)
    const reports: number[] = []
    const text = hf.job(
      'text',
      (n: number) => Promise.reject(Object.assign(new Error('503'), { final: n === 29 })),
      {
        rate: perHour(30),
        retry: QUICKLY,
        onFailure(_, { attempt }) {
          reports.push(attempt)
          if (attempt === 1) throw Object.assign(new Error('busy'), { retryAfterMs: 60_000 })
        },
      },
    )
    const failing = await text.start(hf, 29)
    await text.startMany(hf, inputs(29))
    const worker = hf.worker([text])
    await advance(worker, 60_000)
    expect([reports, await failing.state()]).toEqual([[1, 2], 'failed'])
  })

  it('counts only the start of a saga, and not its steps or retries', async () => {
    const { hf } = await freshShop(kind)
    let completed = 0
    const order = hf.saga(
      'order',
      async (s, _: number) => {
        await s.step('pay', ({ attempt }) => (attempt < 3 ? Promise.reject(new Error('503')) : 0), {
          retry: QUICKLY,
        })
        await s.sleep('pause', 60_000)
        await s.step('ship', () => completed++)
      },
      { rate: perHour(3), key: String },
    )
    await order.startMany(hf, inputs(10))
    await advance(hf.worker([order]), 60_000)
    expect(completed).toBe(3)
  })
})
