/** The default limits of a worker, and how long a job keeps its slot under a limit. */
import { setTimeout as sleep } from 'node:timers/promises'
import type { JobOptions } from 'holdfast'
import { createAdmin } from 'holdfast/admin'
import { advance } from 'holdfast/testing'
import pg from 'pg'
import { describe, expect, it, onTestFinished } from 'vitest'
import { storeKinds } from '#support/stores'
import { until } from '#support/wait'
import { aborted } from '../../../src/core/time/abort.ts'
import { deferred } from '../../../src/core/time/deferred.ts'
import { freshShop, openShop } from '../messages/shop.ts'

const ANN = { actor: 'ann' }
const DAY = 86_400_000
const inputs = (length: number) => Array.from({ length }, (_, input) => ({ input }))

describe.each(storeKinds)('limits on %s', (kind) => {
  it.each([
    ['no limit', {}, {}, 10],
    ['concurrency', { concurrency: 130 }, {}, 130],
    ['concurrencyPerWorker', { concurrencyPerWorker: 130 }, {}, 130],
    ['concurrencyPerKey', { concurrencyPerKey: 30 }, {}, 30],
    ["the worker's concurrency", {}, { concurrency: 30 }, 30],
  ])(
    'a worker runs as many jobs at once as its limits allow, given %s',
    async (_, limits, options, expected) => {
      const { hf } = await freshShop(kind)
      let running = 0
      function work(_: number, { signal }: { signal: AbortSignal }) {
        running++
        return aborted(signal)
      }
      const job = hf.job('import', work, limits)
      await job.startMany(hf, inputs(expected + 5))
      const worker = hf.worker([job], options)
      await worker.start()
      await until(() => running >= expected)
      await worker.drain({ timeoutMs: 600 })
      expect(running).toBe(expected)
      await worker.stop({ drainTimeoutMs: 0 })
    },
  )

  const ENDINGS = ['cancellation', 'time-out', 'abandonment'] as const
  const LIMITS: [string, JobOptions<string>][] = [
    ['concurrency', { concurrency: 1 }],
    ['concurrencyPerKey', { key: () => 'acme', concurrencyPerKey: 1 }],
    ['concurrencyPerWorker', { concurrencyPerWorker: 1 }],
  ]
  it.each(ENDINGS.flatMap((ending) => LIMITS.map(([name, limits]) => [name, ending, limits] as const)))(
    '%s is still enforced after a %s, until the aborted attempt has actually returned',
    async (name, ending, limits) => {
      const { hf, url } = await freshShop(kind)
      const [events, mayEnd] = [[] as string[], deferred<void>()]
      async function work(input: string, { signal }: { signal: AbortSignal }) {
        events.push(`${input} begins`)
        if (input !== 'first') return
        await aborted(signal)
        events.push('first is aborted')
        await mayEnd.promise
        events.push('first ends')
      }
      const sync = hf.job('sync', work, limits)
      const options = { abandonTimeoutMs: 0 }
      const worker = hf.worker([sync], options)
      await worker.start()
      const first = await sync.start(hf, 'first', ending === 'time-out' ? { totalTimeoutMs: 2_000 } : {})
      await until(() => events.length > 0)
      const other = openShop(url).hf
      if (name !== 'concurrencyPerWorker')
        await other.worker([other.job('sync', work, limits)], options).start()
      const second = await sync.start(hf, 'second')
      if (ending === 'cancellation') await first.cancel()
      if (ending === 'abandonment')
        await createAdmin(hf).run({ action: 'work.abandon', filter: { ids: [first.id] } }, ANN)
      await expect(first.result()).rejects.toThrow()
      await until(() => events.length > 1)
      await worker.drain({ timeoutMs: 500 })
      mayEnd.resolve()
      await second.result()
      expect(events).toEqual(['first begins', 'first is aborted', 'first ends', 'second begins'])
    },
  )

  it('an attempt that never ends frees its slot when it times out', async () => {
    const { hf } = await freshShop(kind)
    let begun = 0
    const work = () => (++begun === 1 ? new Promise(() => {}) : undefined)
    const sync = hf.job('sync', work, { concurrency: 1, timeoutMs: 1_500 })
    await hf.worker([sync], { abandonTimeoutMs: 0 }).start()
    const first = await sync.start(hf, undefined)
    await until(() => begun === 1)
    await first.cancel()
    await sync.run(undefined)
    expect(begun).toBe(2)
  })

  it("a debounced job's wait behind its predecessor does not use up its timeout", async () => {
    const { hf } = await freshShop(kind)
    const indexed: number[] = []
    const reindex = hf.saga(
      'reindex',
      async (s, version: number) => {
        await s.sleep('render', 8 * DAY)
        await s.step('save', () => void indexed.push(version))
      },
      { totalTimeoutMs: 13 * DAY, debounce: { periodMs: 1 } },
    )
    const worker = hf.worker([reindex])
    await reindex.start(hf, 1)
    await worker.drain()
    await reindex.start(hf, 2)
    for (let i = 0; i < 2; i++) await advance(worker, 8 * DAY)
    expect(indexed).toEqual([1, 2])
  })

  it.each([
    ['30 days by default', {}, 30],
    ['failureRetentionMs', { failureRetentionMs: 2 * DAY }, 2],
  ])('failed work is kept for %s, however short retentionMs is', async (_, options, days) => {
    const { hf } = await freshShop(kind)
    const work = (to: string) => (to === 'bob' ? Promise.reject(new Error('no template')) : undefined)
    const reset = hf.job('reset', work, { retentionMs: 1_000, retry: { maxAttempts: 1 }, ...options })
    const worker = hf.worker([reset])
    const jobs = await reset.startMany(hf, [{ input: 'ada' }, { input: 'bob' }])
    const states = () => Promise.all(jobs.map((job) => job.state().catch(({ code }) => code)))
    await advance(worker, (days - 1) * DAY)
    expect(await states()).toEqual(['WORK_NOT_FOUND', 'failed'])
    await advance(worker, 2 * DAY)
    expect(await states()).toEqual(['WORK_NOT_FOUND', 'WORK_NOT_FOUND'])
  })

  it('startMany keeps the order of items that have ids', async () => {
    const { hf } = await freshShop(kind)
    const order: number[] = []
    const job = hf.job('sync', (n: number) => void order.push(n), { concurrency: 1 })
    const numbers = [7, 3, 9, 1, 8, 2]
    await job.startMany(
      hf,
      numbers.map((input) => ({ input, id: `sync-${input}` })),
    )
    await hf.worker([job]).drain()
    expect(order).toEqual(numbers)
  })
})

it.for([
  ['concurrency', { concurrency: 1 }],
  ['concurrencyPerKey', { concurrencyPerKey: 1, key: () => 'one' }],
  ['concurrencyPerWorker', { concurrencyPerWorker: 1 }],
] as const)(
  'jobs from startMany run in order under %s, even if PostgreSQL stores their rows out of order',
  async ([, options]) => {
    const { hf, url } = await freshShop('postgres')
    const client = new pg.Client(url)
    await client.connect()
    onTestFinished(() => client.end())
    const order: number[] = []
    const job = hf.job('sync', (n: number) => void order.push(n), options)
    await job.startMany(hf, inputs(60))

    // In production, rows get out of order by filling the gaps that a vacuum has left.
    await client.query(`
      create index backwards on holdfast.holdfast_work ((input::int) desc);
      cluster holdfast.holdfast_work using backwards;
      drop index holdfast.backwards`)
    const started = inputs(60).map(({ input }) => input)
    const stored = await client.query('select input::int from holdfast.holdfast_work order by ctid')
    expect(stored.rows.map(({ input }) => input)).toEqual(started.toReversed())
    await hf.worker([job]).drain()
    expect(order).toEqual(started)
  },
)

it.each(['id', 'uniqueKey'])(
  'concurrent calls of startMany with one %s per account do not deadlock',
  async (by) => {
    const { hf } = await freshShop('postgres')
    const sync = hf.job('sync', (_: number) => {}, by === 'id' ? {} : { uniqueKey: String })
    const ascending = inputs(3_000).map(({ input }) => ({ input, ...(by === 'id' && { id: `${input}` }) }))
    const once = { retry: { maxAttempts: 1 } }
    const started = await Promise.all(
      [ascending, ascending.toReversed()].map((items) =>
        hf.transaction((tx) => sync.startMany(tx, items), once),
      ),
    )
    expect(started.flat().filter(({ isNew }) => isNew)).toHaveLength(3_000)
  },
)

// Counts the jobs that compute in one turn of the event loop, because that number does not depend on the machine's
// speed.
it.each([
  ['one kind of job', 1, {}],
  ['one kind of job with a large limit', 1, { concurrency: 100 }],
  ['ten kinds of jobs and sagas', 10, {}],
])(
  'a CPU-bound backlog of %s yields to the event loop, so that the lease can be renewed',
  async (_, count, limits) => {
    const { hf } = await freshShop('postgres')
    let [inTurn, most] = [0, 0]
    function endTurn() {
      inTurn = 0
    }
    async function compute() {
      await sleep(1)
      if (inTurn === 0) setImmediate(endTurn)
      most = Math.max(most, ++inTurn)
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 40)
    }
    const kinds = inputs(count).map(({ input: n }) =>
      n % 2 === 0
        ? hf.job(`mail-${n}`, (_: number) => compute(), limits)
        : hf.saga(`mail-${n}`, (s, _: number) => s.step('render', compute)),
    )
    for (const one of kinds) await one.startMany(hf, inputs(100 / count))
    expect(await hf.worker(kinds).drain({ timeoutMs: 120_000 })).toBe(true)
    expect(most).toBeLessThanOrEqual(20)
  },
)
