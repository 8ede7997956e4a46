import { holdfast, silentLog } from 'holdfast'
import { createLocks, defineLeader, type Locks } from 'holdfast/lock'
import { afterEach, beforeEach, describe, expect, it } from 'vitest'
import { z } from 'zod'
import { type FreshHoldfast, freshHoldfast } from '#support/fresh-holdfast'
import { inThisRun, storeKinds } from '#support/stores'
import { until } from '#support/wait'
import { deferred } from '../../../src/core/time/deferred.ts'

const REFUSED = { code: 'LOCK_ENGINE_UNUSABLE', outcome: 'not-applied' }

describe.each(inThisRun(storeKinds))('locks.close on %s', (kind) => {
  let db: FreshHoldfast
  let locks: Locks
  /** The locks of another instance. */
  let staying: Locks
  let other: ReturnType<typeof holdfast>
  beforeEach(async () => {
    db = await freshHoldfast(kind, { log: silentLog })
    other = holdfast(db.url)
    locks = createLocks(db.hf)
    staying = createLocks(other)
  })
  afterEach(async () => {
    await staying.close()
    await other.close()
    await db[Symbol.asyncDispose]()
  })
  const isHeld = async (name: string) => (await staying.show(name)) !== undefined

  /** Starts a callback, which calls `then` after `proceed`. */
  async function begin<T>(name: string, then?: () => T) {
    const [entered, gate] = [deferred<AbortSignal>(), deferred<void>()]
    const result = locks.withLock(name, async ({ signal }) => {
      entered.resolve(signal)
      await gate.promise
      return then?.()
    })
    return { result, signal: await entered.promise, proceed: () => gate.resolve() }
  }

  it('rejects waiting and new calls, and immediately releases locks that were taken with acquire', async () => {
    await staying.acquire('theirs')
    const held = await locks.acquire('held')
    const running = await begin('running')
    const waiting = [
      locks.acquire('theirs'),
      locks.withLock('theirs', () => {}, { signal: new AbortController().signal }),
      locks.withLock('running', () => {}),
    ].map((call) => call.catch((error: unknown) => error))
    await until(async () => (await staying.show('theirs'))?.waiters.length)
    const closed = locks.close()
    expect(held.isHeld()).toBe(false)
    expect(await Promise.all(waiting)).toMatchObject([REFUSED, REFUSED, REFUSED])
    await expect(locks.tryAcquire('new')).rejects.toMatchObject(REFUSED)
    running.proceed()
    await closed
    await expect(locks.withLock('new', () => {})).rejects.toMatchObject(REFUSED)
    expect(await staying.list()).toMatchObject([{ name: 'theirs', waiters: [] }])
  })

  it('lets a running callback keep its nested locks and acquire new ones', async () => {
    const [entered, gate] = [deferred<void>(), deferred<void>()]
    const result = locks.withLock('outer', async () => {
      const forgotten = await locks.acquire('forgotten')
      entered.resolve()
      await gate.promise
      return locks.withLock('inner', (inner) => [forgotten.isHeld(), inner.isHeld()])
    })
    await entered.promise
    const closed = locks.close()
    gate.resolve()
    expect(await result).toEqual([true, true])
    await closed
    expect(await staying.list()).toEqual([])
  })

  it('rejects a call from a callback that has already returned', async () => {
    const gate = deferred<void>()
    const { late } = await locks.withLock('a', () => ({ late: gate.promise.then(() => locks.acquire('b')) }))
    await locks.close()
    gate.resolve()
    await expect(late).rejects.toMatchObject(REFUSED)
  })

  it('neither waits for a lock callback nor releases its lock if that callback is the caller of close', async () => {
    const closeInside = (name: string) => begin(name, () => locks.close().then(() => isHeld(name)))
    const both = [await closeInside('a'), await closeInside('b')]
    for (const { proceed } of both) proceed()
    expect(await Promise.all(both.map(({ result }) => result))).toEqual([true, true])
    expect(await staying.list()).toEqual([])
  })

  it('aborts the signal after drainTimeoutMs, and does not release the lock', async () => {
    const { signal, proceed, result } = await begin('slow')
    await locks.close({ drainTimeoutMs: 20 })
    expect(signal.reason).toMatchObject({ code: 'LOCK_LOST' })
    expect(await isHeld('slow')).toBe(true)
    proceed()
    await result
  })

  it('still grants locks to the jobs and handlers of a worker that is shutting down', async () => {
    const gate = deferred<void>()
    const [begun, locked]: [string[], string[]] = [[], []]
    async function work(name: string): Promise<void> {
      begun.push(name)
      await gate.promise
      await locks.withLock(name, () => locked.push(name))
    }
    const job = db.hf.job('job', () => work('job'))
    const topic = db.hf.topic('topic', { events: { sent: z.number() }, key: () => 'k' })
    const worker = db.hf.worker([job, topic.consumer('handler', { sent: () => work('handler') })])
    await worker.start()
    await job.start(db.hf, undefined)
    // On SQLite, a handler holds the only write lock, so it cannot take a lock.
    const names = kind === 'sqlite' ? ['job'] : ['handler', 'job']
    if (kind !== 'sqlite') await db.hf.transaction((tx) => topic.publish(tx, 'sent', 1))
    await until(() => begun.length === names.length)
    await locks.close()
    const stopped = worker.stop()
    gate.resolve()
    await stopped
    expect(locked.sort()).toEqual(names)
  })

  type Work = () => Promise<void>
  async function holding(request: Promise<AsyncDisposable | undefined>, work: Work): Promise<void> {
    await using _lock = await request
    await work()
  }

  it('does not release the lock of a running job, whichever method acquired it', async () => {
    const ways: ((work: Work) => Promise<void>)[] = [
      (work) => holding(locks.acquire('a'), work),
      (work) => holding(locks.tryAcquire('b'), work),
      (work) => holding(locks.acquire(['c', 'd']), work),
      (work) => holding(locks.acquireShared('e'), work),
      (work) => holding(locks.acquirePermit('f', { permits: 1 }), work),
      (work) => locks.withLock('g', work),
    ]
    const gate = deferred<void>()
    let entered = 0
    function work(): Promise<void> {
      entered += 1
      return gate.promise
    }
    const job = db.hf.job('import', () => Promise.all(ways.map((way) => way(work))))
    const closing = db.hf.job('close', () => locks.close({ drainTimeoutMs: 1 }))
    const worker = db.hf.worker([job, closing])
    await worker.start()
    await job.start(db.hf, undefined)
    await until(() => entered === ways.length)
    await locks.close({ drainTimeoutMs: 1 })
    await (await closing.start(db.hf, undefined)).result()
    const held = await staying.list()
    gate.resolve()
    await worker.stop()
    expect(held.map(({ name }) => name).sort()).toEqual([...'abcdefg'])
    expect(await staying.list()).toEqual([])
  })

  it('releases locks that a job forgot to release, but only after the job has returned', async () => {
    const [entered, gate] = [deferred<void>(), deferred<void>()]
    const ended = db.hf.job('ended', async () => void (await locks.acquire('ended')))
    const slow = db.hf.job('slow', async () => {
      await locks.acquire('before close')
      entered.resolve()
      await gate.promise
      await locks.acquire('after close')
      await staying.acquire('done')
    })
    const worker = db.hf.worker([ended, slow])
    await worker.start()
    await (await ended.start(db.hf, undefined)).result()
    await slow.start(db.hf, undefined)
    await entered.promise
    await worker.stop({ drainTimeoutMs: 1 })
    await locks.close()
    const held = await staying.list()
    gate.resolve()
    expect(held).toMatchObject([{ name: 'before close' }])
    await expect.poll(() => staying.list()).toMatchObject([{ name: 'done' }])
  })

  it('releases the locks of the job that calls it', async () => {
    const job = db.hf.job('import', async () => {
      await locks.acquire('import')
      await locks.close()
      return isHeld('import')
    })
    const handle = await job.start(db.hf, undefined)
    await db.hf.worker([job]).drain()
    expect(await handle.result()).toBe(false)
  })

  it('lets a leader keep leading until its worker stops', async () => {
    const terms: AbortSignal[] = []
    const lead = ({ signal }: { signal: AbortSignal }) => {
      terms.push(signal)
      return new Promise<void>((resolve) => signal.addEventListener('abort', () => resolve()))
    }
    const worker = db.hf.worker([defineLeader(db.hf, 'leader', lead, { locks })])
    await worker.start()
    await until(() => terms.length === 1)
    await locks.close()
    expect(terms[0]?.aborted).toBe(false)
    expect(await staying.list()).toHaveLength(1)
    await worker.stop()
    expect(await staying.list()).toEqual([])
  })
})
