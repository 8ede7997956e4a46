/**
 * Measures costs in commits, row updates and event loop turns, which do not depend on the machine's speed.
 */

import { type SagaContext, sql } from 'holdfast'
import { failpoints } from 'holdfast/internal/testing'
import { describe, expect, it, onTestFinished } from 'vitest'
import { judgeWork, readWorkFacts } from '../../../src/maintenance/doctor/work.ts'
import { operate } from '../operator/operate.ts'
import { startWorker, stores } from '../stores.ts'

const times = <T>(length: number, make: (i: number) => Promise<T>) =>
  Promise.all(Array.from({ length }, (_, i) => make(i)))

/** Counts the commits of journals until the test ends. */
function countCommits(): { readonly commits: number } {
  const counted = { commits: 0 }
  failpoints.arm('work.journal.before', () => void counted.commits++)
  onTestFinished(() => failpoints.reset())
  return counted
}

describe.each(stores)('costs on $name', ({ open }) => {
  it.each([
    ['nothing', 4, async () => {}],
    ['a sleep', 5, (s: SagaContext) => s.sleep('a while', 300)],
    ['a plain await', 5, () => new Promise((resolve) => setTimeout(resolve, 300))],
  ])('three steps with %s between them need %i commits', async (_, commits, between) => {
    await using opened = await open()
    const { hf } = opened
    const three = hf.saga('three', async (s) => {
      await s.step('a', () => 1)
      await between(s)
      await s.step('b', () => 1)
      await s.step('c', () => 1)
    })
    await using _worker = await startWorker(hf, [three], { parkDelayMs: 60_000, ttlMs: 60_000 })
    const counted = countCommits()
    await three.run(undefined)
    expect(counted.commits).toBe(commits)
  })

  it("a three-step saga that is started in the caller's transaction needs 4 journal commits, and leaves no call unfinished", async () => {
    await using opened = await open()
    const { hf, store } = opened
    const three = hf.saga('three', async (s) => {
      for (const name of ['a', 'b', 'c']) await s.step(name, () => 1)
    })
    await using _worker = await startWorker(hf, [three], { ttlMs: 60_000 })
    const counted = countCommits()
    await (await hf.transaction((tx) => three.start(tx, undefined))).result()
    expect(counted.commits).toBe(4)
    expect(judgeWork(await readWorkFacts(store))).toMatchObject([{ check: 'work' }])
    await store.execute(sql`update ${store.table('work_call')} set stage = 0`)
    expect(judgeWork(await readWorkFacts(store))).toMatchObject([{ check: 'work-unsettled' }])
  })

  it('runs waiting sagas after a deploy has removed their limit', async () => {
    await using opened = await open()
    const { hf, store } = opened
    const job = hf.saga('job', async () => 'done')
    const handle = await job.start(hf, undefined)
    await store.execute(sql`update holdfast_work set work_key = ''`)
    await using _worker = await startWorker(hf, [job])
    expect(await handle.result()).toBe('done')
  })

  it('does not block the event loop during many starts without a runner', async () => {
    await using opened = await open()
    const { hf } = opened
    const job = hf.saga('job', async () => {})
    let started = 0
    let atNextTurn = Infinity
    await times(1_000, async () => {
      await job.start(hf, undefined)
      if (++started === 1)
        setImmediate(() => {
          atNextTurn = started
        })
    })
    expect(atNextTurn).toBeLessThan(1_000)
  })

  it('stops a saga after 10,000 calls, and can still compensate it', async () => {
    await using opened = await open()
    const { hf } = opened
    let refunds = 0
    const long = hf.saga('long', async (s) => {
      await s.step('charge', () => 1, { compensate: () => ++refunds })
      for (let i = 0; i < 10_000; i++) await s.sleep('tick', 0)
    })
    await using _worker = await startWorker(hf, [long], { ttlMs: 60_000 })
    await expect(long.run(undefined, { id: 'a' })).rejects.toThrow('limit of 10000 calls')
    await operate(hf, { action: 'work.compensate', filter: { ids: ['a'] }, acceptRisk: true })
    await expect(long.get('a').result()).rejects.toMatchObject({ code: 'WORK_CANCELLED' })
    expect(refunds).toBe(1)
  })
})
