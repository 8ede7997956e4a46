/** Tests attempts, child sagas and starts that overlap in time with other events. */

import { HoldfastError, sql } from 'holdfast'
import { describe, expect, it } from 'vitest'
import { inThisRun } from '#support/stores'
import { until } from '#support/wait'
import { systemClock } from '../../../src/core/time/clock.ts'
import { gate, startWorker, stores } from '../stores.ts'

const noReply = () => Promise.reject(new Error('no reply'))
const inAnHour = { initialDelayMs: 3_600_000, maxDelayMs: 3_600_000 }

describe.each(inThisRun(stores))('overlapping work on $name', ({ open }) => {
  it.each(['fails', 'succeeds'])(
    'compensates a step again if a timed-out attempt %s after the first compensation',
    async (end) => {
      await using opened = await open()
      const { hf } = opened
      const slow = gate()
      let refunds = 0
      const late = () => slow.pass().then(() => end === 'fails' && noReply())
      const pay = hf.saga('pay', (s) =>
        s.step('charge', ({ attempt }) => (attempt === 1 ? late() : noReply()), {
          timeoutMs: 20,
          retry: { maxAttempts: 2, initialDelayMs: 300 },
          compensate: () => ++refunds,
        }),
      )
      await using _worker = await startWorker(hf, [pay], { abandonTimeoutMs: 20 })
      await expect(pay.run(undefined)).rejects.toMatchObject({ code: 'WORK_FAILED' })
      expect(refunds).toBe(1)
      slow.open()
      await until(() => refunds === 2)
    },
  )

  it('compensates completed steps in reverse order despite compensateLater', async () => {
    await using opened = await open()
    const { hf } = opened
    const undone: string[] = []
    const pay = hf.saga('pay', async (s) => {
      await s.step('a', () => 1, { compensate: () => undone.push('a') })
      await s.step('b', () => 1, {
        compensateLater: true,
        compensate: ({ attempt }) => (attempt === 1 ? noReply() : undone.push('b')),
      })
      throw new Error('no')
    })
    await using _worker = await startWorker(hf, [pay])
    await expect(pay.run(undefined)).rejects.toMatchObject({ code: 'WORK_FAILED' })
    expect(undone).toEqual(['b', 'a'])
  })

  it('uses the key of a child saga for its concurrency limit', async () => {
    await using opened = await open()
    const { hf, store } = opened
    const child = hf.saga('child', async (_s, _user: string) => {}, {
      key: (user) => user,
      concurrencyPerKey: 1,
    })
    const parent = hf.saga('parent', (s) => s.child('c', child, 'ada'))
    await using _worker = await startWorker(hf, [child, parent])
    await parent.run(undefined)
    expect(await store.read(sql`select work_key from holdfast_work where name = 'child'`)).toEqual([
      { work_key: 'ada' },
    ])
  })

  it.each([0, 60_000])(
    'accepts only one of two concurrent starts with the same id and different inputs (delayMs: %i)',
    async (delayMs) => {
      await using opened = await open()
      const { hf } = opened
      const pay = hf.saga('pay', (s, cents: number) => s.step('charge', () => cents))
      await using _worker = await startWorker(hf, [pay])
      const starts = await Promise.allSettled(
        [5, 7].map((cents) => pay.start(hf, cents, { id: 'a', delayMs })),
      )
      expect(starts.map(({ status }) => status).sort()).toEqual(['fulfilled', 'rejected'])
    },
  )

  it("treats STALE_EPOCH as an ordinary step failure if it concerns a lease other than the runner's", async () => {
    await using opened = await open()
    const { hf } = opened
    const stale = new HoldfastError('STALE_EPOCH', { subject: 'a lock', presented: 70n, current: 71n })
    const pay = hf.saga('pay', (s) =>
      s.step('write', () => Promise.reject(stale), { retry: { maxAttempts: 1 } }),
    )
    await using _worker = await startWorker(hf, [pay])
    await expect(pay.run(undefined)).rejects.toMatchObject({ code: 'WORK_FAILED' })
  })

  it('does not shorten the wait for a retry if a signal arrives', async () => {
    await using opened = await open()
    const { hf } = opened
    let attempts = 0
    const pay = hf.saga('pay', (s) =>
      s.race('first', {
        charge: (b) => b.step('charge', () => ++attempts && noReply(), { retry: inAnHour }),
        stop: (b) => b.receive('stop').then(() => b.step('note', () => 1)),
      }),
    )
    await using _worker = await startWorker(hf, [pay], { parkDelayMs: 600_000 })
    const handle = await pay.start(hf, undefined)
    await until(async () => (await handle.state()) === 'retrying')
    await handle.signal('stop')
    await handle.result()
    expect(attempts).toBe(1)
  })

  it('ignores a jump of the wall clock between two polls', async () => {
    await using opened = await open()
    let jumpMs = 0
    const { hf, store } = opened
    Object.assign(store, { clock: { ...systemClock, now: () => Date.now() + jumpMs } })
    const clock = hf.saga('clock', async (s) => {
      await s.step('jump', () => {
        jumpMs = 86_400_000
      })
      return s.now()
    })
    await using _worker = await startWorker(hf, [clock])
    expect(await clock.run(undefined)).toBeLessThan(Date.now() + 3_600_000)
  })

  it('retries a compensation that gets a 404 with a JSON error from a gateway', async () => {
    await using opened = await open()
    const { hf } = opened
    const ok = () => Response.json({ result: 1 })
    const answers = [ok(), Response.json({ error: { code: 'NotFound' } }, { status: 404 }), ok()]
    const pay = hf.saga('pay', async (s) => {
      await s.http('pay', {
        url: 'http://bank.test',
        compensate: true,
        fetch: async () => answers.shift() as Response,
      })
      throw new Error('no')
    })
    await using _worker = await startWorker(hf, [pay])
    await expect(pay.run(undefined)).rejects.toMatchObject({ code: 'WORK_FAILED' })
    expect(answers).toEqual([])
  })
})
