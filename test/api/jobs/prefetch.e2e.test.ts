/** In a backlog of short jobs, a worker prefetches: it claims some before it has slots for them. The tests move its clock themselves. */
import type { JobContext } from 'holdfast'
import { createAdmin } from 'holdfast/admin'
import { afterEach, expect, it, onTestFinished } from 'vitest'
import { freshHoldfast } from '#support/fresh-holdfast'
import { manualClock } from '#support/manual-clock'
import { storeOf } from '#support/store-at'
import { until } from '#support/wait'
import { failpoints } from '../../../src/api/testing/index.ts'
import { deferred } from '../../../src/core/time/deferred.ts'

const range = (from: number, until: number) => Array.from({ length: until - from }, (_, n) => from + n)
const [SHORT, SLOTS, JOBS] = [60, 4, 200]
/** The first job that finds no slot. */
const NEXT = SHORT + SLOTS

afterEach(() => failpoints.reset())

/** The first jobs take no time. The next ones fill all slots until the test opens their gate. */
async function startBacklog(options = {}) {
  const problems: string[] = []
  const note = (message: string) => void problems.push(message)
  const fresh = await freshHoldfast('postgres', { log: { debug() {}, info() {}, warn: note, error: note } })
  const { hf, query } = fresh
  const clock = manualClock({ nowMs: Date.now() })
  Object.assign(storeOf(hf), { clock })
  await query('create table mail (n integer)')
  const gate = deferred<void>()
  onTestFinished(async () => {
    gate.resolve()
    await fresh[Symbol.asyncDispose]()
  })
  const seen = { begun: [] as number[], attempts: new Set<number>(), running: 0, most: 0, failures: 0 }
  async function work(n: number, { transaction, attempt }: JobContext): Promise<void> {
    seen.begun.push(n)
    seen.attempts.add(attempt)
    seen.most = Math.max(seen.most, ++seen.running)
    try {
      if (n >= SHORT) await gate.promise
      await transaction('save', async (tx) => void (await tx.query('insert into mail values ($1)', [n])))
    } finally {
      seen.running -= 1
    }
  }
  const onFailure = () => void seen.failures++
  const job = hf.job('mail', work, { concurrencyPerWorker: SLOTS, onFailure, ...options })
  await job.startMany(
    hf,
    range(0, JOBS).map((input) => ({ input, id: `mail-${input}` })),
  )
  const worker = hf.worker([job])
  void worker.start().catch(() => {})
  await until(() => clock.advance(0).then(() => seen.begun.length === NEXT))
  const count = async (where: string) =>
    (await query(`select 1 from holdfast.holdfast_work where input::integer >= ${NEXT} and ${where}`)).length
  const untilPrefetched = () => until(async () => (await count("state = 'running'")) > 0)
  /** A claim may still be in flight, so the clock advances at each look. */
  async function untilHandedBack(stepMs = 0): Promise<void> {
    const isQueued = "state = 'queued' and begun = 0 and crashes + interruptions = 0"
    await until(async () => (await clock.advance(stepMs).then(() => count(isQueued))) === JOBS - NEXT)
  }
  async function finish(): Promise<number[]> {
    gate.resolve()
    const unfinished = () => query('select 1 from holdfast.holdfast_work where ended_at_ms is null')
    await until(async () => (await clock.advance(0).then(unfinished)).length === 0)
    return (await query<{ n: number }>('select n from mail order by n')).map(({ n }) => n)
  }
  /** Lets time pass, because a transaction waits before it is repeated. */
  async function untilSettled(promise: Promise<unknown>): Promise<void> {
    let isSettled = false
    void Promise.allSettled([promise]).then(() => (isSettled = true))
    await until(() => clock.advance(10).then(() => isSettled))
  }
  const next = job.get(`mail-${NEXT}`)
  return {
    hf,
    job,
    worker,
    gate,
    seen,
    problems,
    next,
    count,
    untilPrefetched,
    untilHandedBack,
    untilSettled,
    finish,
  }
}

it('runs each job once, in order, and never more than it has slots', async () => {
  const { seen, untilPrefetched, finish, problems } = await startBacklog()
  await untilPrefetched()
  expect(await finish()).toEqual(range(0, JOBS))
  expect(seen).toMatchObject({ begun: range(0, JOBS), most: SLOTS })
  expect(problems).toEqual([])
})

it('hands the jobs back after 100 ms, as jobs that have not begun, and in their old order', async () => {
  const { hf, job, seen, next, untilPrefetched, untilHandedBack, finish } = await startBacklog()
  await untilPrefetched()
  await untilHandedBack(100)
  expect(await next.cancel()).toBe(true)
  expect(await next.state()).toBe('cancelled')
  expect((await job.start(hf, JOBS, { id: next.id })).isNew).toBe(true)
  const expected = range(0, JOBS + 1).filter((n) => n !== NEXT)
  expect(await finish()).toEqual(expected)
  expect(seen).toMatchObject({ begun: expected, attempts: new Set([1]) })
})

it('hands the jobs back at once if the worker stops', async () => {
  const { worker, gate, seen, untilPrefetched, untilHandedBack } = await startBacklog()
  await untilPrefetched()
  const stopped = worker.stop()
  await untilHandedBack()
  gate.resolve()
  await stopped
  expect(seen.begun).toEqual(range(0, NEXT))
})

it('hands the jobs back if an operator pauses their kind', async () => {
  const { hf, worker, untilPrefetched, untilHandedBack, job } = await startBacklog()
  await untilPrefetched()
  await createAdmin(hf).run({ action: 'workers.pause', filter: { name: 'mail' } }, { actor: 'ann' })
  await job.get('mail-199').cancel()
  await job.start(hf, 199, { id: 'mail-199' }) // makes the worker poll
  await untilHandedBack()
  void worker.stop()
})

it('never calls a job whose cancellation it has read', async () => {
  const { next, seen, count, untilPrefetched, finish } = await startBacklog()
  await untilPrefetched()
  expect(await next.cancel()).toBe(true)
  await until(async () => (await count(`id = '${next.id}' and held_epoch is null`)) === 1)
  expect(await finish()).not.toContain(NEXT)
  expect(seen.begun).not.toContain(NEXT)
  expect(await next.state()).toBe('cancelled')
})

it.each(['alone', 'in a transaction'])(
  'commits nothing for a job that was cancelled %s, even if it has not read that',
  async (how) => {
    const { hf, next, gate, seen, problems, untilPrefetched, finish } = await startBacklog()
    await untilPrefetched()
    const [mayRead, hasRead] = [deferred<void>(), deferred<void>()]
    failpoints.arm('work.events', () => {
      hasRead.resolve()
      return mayRead.promise
    })
    await (how === 'alone' ? next.cancel() : hf.transaction((tx) => next.cancel(tx)))
    await hasRead.promise
    gate.resolve()
    await until(async () => (await next.state()) === 'cancelled')
    mayRead.resolve()
    expect(seen.begun).toContain(NEXT)
    expect(await finish()).toEqual(range(0, JOBS).filter((n) => n !== NEXT))
    expect({ failures: seen.failures, problems }).toEqual({ failures: 0, problems: [] })
  },
)

it('tells only the first cancellation of a job that it has handed back that it has cancelled it', async () => {
  const { hf, next, count, untilPrefetched, finish } = await startBacklog()
  await untilPrefetched()
  expect(await hf.transaction((tx) => next.cancel(tx))).toBe(true)
  await until(async () => (await count(`id = '${next.id}' and held_epoch is null`)) === 1)
  expect(await hf.transaction((tx) => next.cancel(tx))).toBe(false)
  expect(await finish()).not.toContain(NEXT)
})

it('repeats a transaction whose cancellation another one has overtaken after the hand-back', async () => {
  const { hf, next, untilPrefetched, untilHandedBack, untilSettled } = await startBacklog()
  await untilPrefetched()
  const [hasCancelled, mayCommit] = [deferred<void>(), deferred<void>()]
  const first = hf.transaction(async (tx) => {
    const isCancelled = await next.cancel(tx)
    hasCancelled.resolve()
    await mayCommit.promise
    return isCancelled
  })
  await hasCancelled.promise
  await untilHandedBack(100)
  expect(await hf.transaction((tx) => next.cancel(tx))).toBe(true)
  mayCommit.resolve()
  const [isCancelled] = await Promise.all([first, untilSettled(first)])
  expect(isCancelled).toBe(false)
})

it('lets an urgent job overtake those that it has handed back', async () => {
  const { hf, job, seen, untilPrefetched, untilHandedBack, finish } = await startBacklog()
  await untilPrefetched()
  await untilHandedBack(100)
  await hf.transaction((tx) => job.start(tx, JOBS, { priority: 5 }))
  await finish()
  expect(seen.begun[NEXT]).toBe(JOBS)
})

it.each([
  ['a limit across workers', { concurrency: SLOTS }],
  ['a limit per key', { key: String, concurrencyPerKey: 1 }],
])('prefetches nothing for a kind with %s', async (_, options) => {
  const { count } = await startBacklog(options)
  expect(await count('epoch > 0')).toBe(0)
})
