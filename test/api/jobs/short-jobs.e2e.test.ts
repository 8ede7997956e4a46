/** In a backlog, a claim waits briefly for the jobs of the previous one. The tests move the worker's clock themselves. */
import { afterEach, expect, it, onTestFinished } from 'vitest'
import { freshHoldfast } from '#support/fresh-holdfast'
import { manualClock } from '#support/manual-clock'
import { storeOf } from '#support/store-at'
import { until } from '#support/wait'
import { failpoints } from '../../../src/api/testing/index.ts'
import { deferred } from '../../../src/core/time/deferred.ts'

const range = (from: number, until: number) => Array.from({ length: until - from }, (_, n) => from + n)

afterEach(() => failpoints.reset())

/** Starts a worker on `count` jobs, which each run until the test ends them. Each claim takes 20 ms. */
async function startWorker(count: number, options = {}) {
  const fresh = await freshHoldfast('postgres')
  const { hf, query } = fresh
  const clock = manualClock({ nowMs: Date.now() })
  Object.assign(storeOf(hf), { clock })
  const gates = range(0, 30).map(() => deferred<void>())
  onTestFinished(async () => {
    for (const gate of gates) gate.resolve()
    await fresh[Symbol.asyncDispose]()
  })
  const seen = { begun: 0, claims: 0 }
  failpoints.arm('work.picked', () => {
    seen.claims += 1
    return clock.advance(20)
  })
  async function work(n: number): Promise<void> {
    seen.begun += 1
    await gates[n]?.promise
  }
  const job = hf.job('mail', work, options)
  await job.startMany(
    hf,
    range(0, count).map((input) => ({ input })),
  )
  const worker = hf.worker([job])
  const started = worker.start()
  await until(() => seen.begun === Math.min(count, 10))
  const states = () =>
    query('select state, count(*)::int as count from holdfast.holdfast_work group by state order by state')
  function end(jobs: readonly number[]): void {
    for (const n of jobs) gates[n]?.resolve()
  }
  const untilCompleted = (count: number) =>
    until(async () => (await states()).some((row) => row.state === 'completed' && row.count === count))
  return { hf, job, worker, started, clock, seen, states, end, untilCompleted }
}

it('replaces short jobs with one claim, even if they end at different times', async () => {
  const { seen, end, untilCompleted } = await startWorker(30)
  end(range(0, 5))
  await untilCompleted(5)
  end(range(5, 10))
  await until(() => seen.begun === 20)
  expect(seen.claims).toBe(2)
})

it('lets a slow job delay the next claim by 25 ms, and the claims after that not at all', async () => {
  const { clock, seen, end, untilCompleted } = await startWorker(30)
  await clock.advance(24)
  end(range(1, 10))
  await untilCompleted(9)
  expect(seen.begun).toBe(10)
  await clock.advance(1)
  await until(() => seen.begun === 19)
  end([10])
  await until(() => seen.begun === 20)
})

it('does not wait for a running job if there is no backlog', async () => {
  // With a limit per key, each job needs a quota claim, even if this process starts it.
  const { hf, job, seen } = await startWorker(1, { key: String, concurrencyPerKey: 1 })
  await job.start(hf, 1)
  await until(() => seen.begun === 2)
})

it('records all finished jobs, and claims no others, if the worker stops during the wait', async () => {
  const { worker, started, clock, seen, states, end } = await startWorker(30)
  end(range(1, 10))
  const stopped = worker.stop()
  await clock.advance(25)
  end([0])
  await Promise.all([Promise.allSettled([started]), stopped])
  expect(seen).toEqual({ begun: 10, claims: 1 })
  expect(await states()).toEqual([
    { state: 'completed', count: 10 },
    { state: 'queued', count: 20 },
  ])
})
