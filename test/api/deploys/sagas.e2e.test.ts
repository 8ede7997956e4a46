import { describe, expect, it } from 'vitest'
import { storeKinds } from '#support/stores'
import { until } from '#support/wait'
import { checkUpgrade, createAdmin } from '../../../src/api/entries/admin.ts'
import { advance } from '../../../src/api/entries/testing.ts'
import { aborted } from '../../../src/core/time/abort.ts'
import { deferred } from '../../../src/core/time/deferred.ts'
import type { SagaOptions } from '../../../src/index.ts'
import { holdfast } from '../../cli/run.ts'
import { freshShop, openShop, record } from '../messages/shop.ts'

const by = { actor: 'ada' }
const status = async (url: string) => (await holdfast(['status', '--store', url])).out.replaceAll(/\s+/g, ' ')

function version(url: string, isNew: boolean) {
  const { hf } = openShop(url)
  const seen = { replays: 0 }
  const checkout = hf.saga('checkout', async (s) => {
    seen.replays += 1
    await s.transaction('charge', (tx) => record(tx, 'charge'), { compensate: (tx) => record(tx, 'refund') })
    if (isNew && s.patched('check fraud')) await s.step('check fraud', () => {})
    await s.receive('packed')
    await s.transaction('ship', (tx) => record(tx, 'ship'))
  })
  return { hf, checkout, seen, worker: hf.worker([checkout]) }
}

describe.each(storeKinds)('sagas in a deploy on %s', (kind) => {
  async function mismatched() {
    const { url, hf, effects } = await freshShop(kind)
    const [old, next] = [version(url, false), version(url, true)]
    const order = await next.checkout.start(next.hf, undefined, { id: 'a', totalTimeoutMs: 3_600_000 })
    await next.worker.drain()
    await order.signal('packed')
    expect(await old.worker.drain()).toBe(true)
    return { url, admin: createAdmin(hf), effects, old, next, order }
  }

  it("shows that a saga's journal does not match the deployed code, and resumes the saga once matching code is deployed", async () => {
    const { url, admin, effects, next, order } = await mismatched()
    expect(await admin.workItem('a')).toMatchObject({
      state: 'waiting',
      waitsFor: 'code',
      why: expect.stringContaining('check fraud'),
    })
    expect((await admin.overview()).warnings.map((warning) => warning.kind)).toContain('mismatch')
    expect(await status(url)).toContain('patch "check fraud"')
    await next.worker.drain()
    expect([await order.state(), await effects()]).toEqual(['completed', ['charge', 'ship']])
    expect(await status(url)).not.toContain('check fraud')
  })

  it('keeps backing off between replays of a saga that does not match the code, even after it is cancelled or times out', async () => {
    const { admin, old, order } = await mismatched()
    await order.cancel()
    await advance(old.worker, 7_200_000)
    expect(old.seen.replays).toBeLessThan(10)
    const { dueAtMs = 0, startedAtMs = 0 } = (await admin.workItem('a')) ?? {}
    expect(Number(dueAtMs) - startedAtMs).toBeGreaterThan(7_200_000 + 299_000)
  })

  it('lets an operator retry a saga from an earlier step if the code that matches its journal is gone for good', async () => {
    const { admin, effects, old, order } = await mismatched()
    const retry = { action: 'work.retry', filter: { ids: ['a'] }, from: 'check fraud' } as const
    expect((await admin.run(retry, by)).skipped).toMatchObject([{ repeats: ['check fraud'] }])
    await admin.run({ ...retry, acceptRepeats: ['check fraud'] }, by)
    await old.worker.drain()
    expect([await order.state(), await effects()]).toEqual(['completed', ['charge', 'ship']])
  })

  it('checkUpgrade checks failed sagas and the completed children of unfinished sagas, but skips sagas that can never be replayed', async () => {
    const { hf } = await freshShop(kind)
    function define(step: string) {
      const leaf = hf.saga('leaf', (s, fails: boolean) =>
        s.step(step, () => fails && Promise.reject(new Error('down')), { retry: { maxAttempts: 1 } }),
      )
      const child = hf.saga('child', (s) => s.child('leaf', leaf, false))
      const root = hf.saga('root', (s) => s.child('child', child, undefined).then(() => s.receive('end')))
      return { leaf, root, all: [leaf, child, root] }
    }
    const { leaf, root, all } = define('check')
    await root.start(hf, undefined, { id: 'open' })
    await (await root.start(hf, undefined, { id: 'ended' })).signal('end')
    await leaf.start(hf, true, { id: 'failed' })
    await hf.worker(all).drain()
    expect(await checkUpgrade(hf, all)).toEqual({ checked: 4, problems: [] })
    expect((await checkUpgrade(hf, define('verify').all)).problems.map(({ id }) => id)).toEqual([
      'failed',
      'open/child/leaf',
    ])
  })

  it('checkUpgrade reports no problem for a failed and compensated saga whose code has not changed', async () => {
    const { hf } = await freshShop(kind)
    const order = hf.saga('order', async (s) => {
      await s.step('charge', () => {}, { compensate() {} })
      await s.all('both', {
        wait: (b) => b.receive('never'),
        ship: (b) =>
          b.step('ship', () => Promise.reject(new Error('down')), {
            retry: { maxAttempts: 1 },
            compensate() {},
          }),
      })
    })
    await order.start(hf, undefined)
    await hf.worker([order]).drain()
    expect(await checkUpgrade(hf, [order])).toEqual({ checked: 1, problems: [] })
  })

  it.each(['step', 'transaction', 'pivot', 'compensation', 'handler'])(
    'does not count seven worker shutdowns as failed attempts of a %s',
    async (what) => {
      const { hf, url, orders } = await freshShop(kind)
      const attempts: number[] = []
      const retry = { maxAttempts: 1 }
      async function work({ signal, attempt }: { signal: AbortSignal; attempt: number }) {
        if (attempts.push(attempt) < 8) await aborted(signal)
        signal.throwIfAborted()
      }
      const job = hf.saga('export', async (s) => {
        if (what === 'step') return s.step('write', work, { retry })
        if (what === 'pivot') return void (await s.pivot('write', work, { retry }))
        if (what === 'transaction') return s.transaction('write', (_, context) => work(context), { retry })
        await s.step('write', () => {}, { compensate: work })
        throw new Error('undo')
      })
      const worker = hf.worker([
        what === 'handler'
          ? orders.consumer('c', { placed: (_tx, _order, context) => work(context) }, { retry })
          : job,
      ])
      await hf.transaction(async (tx) =>
        what === 'handler' ? orders.publish(tx, 'placed', { id: 'a', n: 1 }) : job.start(tx, undefined),
      )
      for (let stops = 1; stops < 8; stops++) {
        void worker.start()
        await until(() => attempts.length === stops)
        await worker.stop({ drainTimeoutMs: stops % 2 })
      }
      if (what !== 'handler')
        expect(await status(url)).toContain('step "write" of saga "export" up to 7 times')
      await worker.drain()
      expect(attempts).toEqual(Array(8).fill(1))
      expect(await status(url)).not.toContain('interrupted')
    },
  )

  it('does not count a crash if drain() is aborted during a step', async () => {
    const { hf } = await freshShop(kind)
    const end = new AbortController()
    const job = hf.saga('export', (s) => s.step('write', () => new Promise(() => end.abort())))
    await job.start(hf, undefined)
    await expect(hf.worker([job]).drain({ signal: end.signal })).rejects.toThrow()
    const table = `${kind === 'postgres' ? 'holdfast.' : ''}holdfast_work`
    expect(await hf.transaction((tx) => tx.query(`select crashes, held_epoch from ${table}`))).toEqual([
      { crashes: 0, held_epoch: null },
    ])
  })

  it.each<[string, SagaOptions<string>]>([
    ['without limits', {}],
    ['with limits', { concurrency: 205, key: (id) => id, concurrencyPerKey: 1 }],
    ['with debounce', { debounce: { key: (id) => id, periodMs: 1 } }],
  ])(
    'runs new jobs %s while the workers of two earlier deploys are still finishing long jobs',
    async (_, options) => {
      const { url } = await freshShop(kind)
      const finish = deferred<void>()
      const begun: string[] = []
      function open() {
        const { hf } = openShop(url)
        const job = hf.saga(
          'export',
          async (s, id: string) => {
            await s.step('write', async () => begun.push(id) && id.startsWith('long') && finish.promise)
            if (id.startsWith('short')) await s.receive('go')
          },
          options,
        )
        return { hf, job, worker: hf.worker([job], { ttlMs: 60_000, concurrency: 100 }) }
      }
      const web = open()
      const start = (name: string, length: number) =>
        web.hf.transaction(async (tx) => {
          const handles = []
          for (let i = 0; i < length; i++) handles.push(await web.job.start(tx, `${name}-${i}`))
          return handles
        })
      const stops = []
      for (const generation of [1, 2]) {
        const { worker } = open()
        await start(`long-${generation}`, 100)
        await worker.start()
        await until(() => begun.length === generation * 100)
        stops.push(worker.stop({ drainTimeoutMs: 600_000 }))
      }
      const short = await start('short', 20)
      for (const handle of short) await handle.signal('go')
      await open().worker.start()
      await Promise.all(short.map((handle) => handle.result()))
      finish.resolve()
      await Promise.all(stops)
      expect([begun.length, new Set(begun).size]).toEqual([220, 220])
    },
  )

  it('runs a checkout although 10,000 bulk jobs that never finish were started first', async () => {
    const { hf, url } = await freshShop(kind)
    let begun = 0
    const bulk = hf.saga('bulk', (s) => s.step('work', async ({ signal }) => ++begun && aborted(signal)))
    const checkout = hf.saga('checkout', (s) => s.step('pay', () => 'paid'))
    const worker = hf.worker([bulk, checkout])
    await worker.start()
    await bulk.startMany(
      hf,
      Array.from({ length: 10_000 }, () => ({ input: undefined })),
    )
    await until(() => begun >= 10)
    expect(
      await openShop(url)
        .hf.saga('checkout', async () => '')
        .run(undefined),
    ).toBe('paid')
    await worker.stop({ drainTimeoutMs: 0 })
  })

  it('alternates between kinds of saga that have the same priority', async () => {
    const { hf } = await freshShop(kind)
    const [gate, order] = [deferred<void>(), [] as string[]]
    const define = (name: string) =>
      hf.saga(name, (s) => s.step('work', async () => order.push(name) && gate.promise))
    const [a, b] = [define('a'), define('b')]
    const worker = hf.worker([a, b], { concurrency: 1 })
    await worker.start()
    for (const saga of [a, a, a, b, b, b]) await saga.start(hf, undefined)
    await a.start(hf, undefined, { priority: 1 })
    gate.resolve()
    await worker.drain()
    expect(order.join('')).toBe('aababab')
  })
})
