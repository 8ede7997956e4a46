/** Six crashes in a row make a saga stuck, so other interruptions must not be counted as crashes. */
import { setTimeout as sleep } from 'node:timers/promises'
import { describe, expect, it, onTestFinished } from 'vitest'
import { storeKinds } from '#support/stores'
import { until } from '#support/wait'
import { setFailpointHook } from '../../../src/core/diagnostics/failpoint.ts'
import { aborted } from '../../../src/core/time/abort.ts'
import { deferred } from '../../../src/core/time/deferred.ts'
import { freshShop, openShop } from '../messages/shop.ts'

/** Delays the next claim. Resolves when the delay begins. */
function delayClaim(point: string, ms: number): Promise<void> {
  onTestFinished(() => setFailpointHook(undefined))
  return new Promise((resolve) =>
    setFailpointHook(async (name) => {
      if (name !== point) return
      setFailpointHook(undefined)
      resolve()
      await sleep(ms)
    }),
  )
}

describe.each(storeKinds)('the crash count of a saga on %s', (kind) => {
  const table = `${kind === 'postgres' ? 'holdfast.' : ''}holdfast_work`
  const crashed = `select id from ${table} where crashes > 0`

  it.each(['work.picked', 'work.claimed'])(
    'does not increase if the worker is stopped seven times at the failpoint %s',
    async (point) => {
      const { hf } = await freshShop(kind)
      let attempts = 0
      const job = hf.saga('export', (s) => s.step('write', () => ++attempts))
      const handle = await job.start(hf, undefined)
      const worker = hf.worker([job])
      for (let stops = 0; stops < 7; stops++) {
        const claiming = delayClaim(point, 100)
        void worker.start()
        await claiming
        await worker.stop({ drainTimeoutMs: stops % 2 })
      }
      expect(attempts).toBe(0)
      await worker.drain()
      expect([await handle.state(), attempts]).toEqual(['completed', 1])
    },
  )

  it('does not increase if the worker stops while claiming a saga whose step an earlier shutdown interrupted', async () => {
    const { hf } = await freshShop(kind)
    let attempts = 0
    const job = hf.saga('export', (s) => s.step('write', async ({ signal }) => ++attempts && aborted(signal)))
    await job.start(hf, undefined)
    const worker = hf.worker([job])
    void worker.start()
    await until(() => attempts === 1)
    await worker.stop({ drainTimeoutMs: 0 })
    const claiming = delayClaim('work.claimed', 100)
    void worker.start()
    await claiming
    await worker.stop({ drainTimeoutMs: 0 })
    const found = await hf.transaction((tx) => tx.query(`${crashed} or held_epoch is not null`))
    expect([found, attempts]).toEqual([[], 1])
  })

  it('does not increase if a second worker joins while the saga is being claimed', async () => {
    const { hf, url } = await freshShop(kind)
    const finish = deferred<void>()
    let begun = 0
    const define = (on: typeof hf) =>
      on.saga('export', (s) => s.step('write', async () => ++begun && finish.promise))
    const startWorker = (on: typeof hf) => on.worker([define(on)], { ttlMs: 3_000 }).start()
    await startWorker(openShop(url).hf)
    const claiming = delayClaim('work.claimed', 3_000)
    const job = define(hf)
    await hf.transaction(async (tx) => {
      for (let i = 0; i < 20; i++) await job.start(tx, undefined)
    })
    await claiming
    await startWorker(openShop(url).hf)
    await until(() => begun === 20)
    const found = await hf.transaction((tx) => tx.query(crashed))
    finish.resolve()
    expect(found).toEqual([])
  })

  it.each(['step', 'transaction'])(
    'is reset once an attempt of a %s ends without crashing the worker',
    async (what) => {
      const { hf } = await freshShop(kind)
      let attempts = 0
      const retry = { initialDelayMs: 1 }
      async function work({ signal }: { signal: AbortSignal }) {
        if (++attempts > 1) await aborted(signal)
        throw new Error('down')
      }
      const job = hf.saga('export', (s) =>
        what === 'step'
          ? s.step('write', work, { retry })
          : s.transaction('write', (_, context) => work(context), { retry }),
      )
      await job.start(hf, undefined)
      await hf.transaction((tx) => tx.query(`update ${table} set crashes = 5`))
      const worker = hf.worker([job])
      void worker.start()
      await until(() => attempts === 2)
      await worker.stop({ drainTimeoutMs: 0 })
      expect(await hf.transaction((tx) => tx.query(crashed))).toEqual([])
    },
  )
})
