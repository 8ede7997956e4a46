/** The guarantees of jobs, each in one short case. The `e2e` and `fault` files of this folder have longer ones. */
import { type JobContext, sql } from 'holdfast'
import { advance } from 'holdfast/testing'
import { describe, expect, it, onTestFinished } from 'vitest'
import { inThisRun, storeKinds } from '#support/stores'
import { aborted } from '../../../src/core/time/abort.ts'
import { deferred } from '../../../src/core/time/deferred.ts'
import { INTERNALS } from '../../../src/core/validation/private-keys.ts'
import { sweep } from '../../../src/work/claim/release.ts'
import { HOUR, retry } from '../endings/shop.ts'
import { freshShop } from '../messages/shop.ts'

/**
 * How long a test waits to confirm that a job does not begin. On a slow machine, this may miss a bug, but
 * cannot cause a false failure.
 */
const BRIEFLY = { timeoutMs: 200 }

/** A function whose first call ignores its signal, and waits for `finish`. Each call returns its number. */
function stubborn() {
  const [begun, mayEnd] = [deferred<void>(), deferred<void>()]
  const inputs: unknown[] = []
  onTestFinished(() => mayEnd.resolve())
  async function work(input: unknown): Promise<number> {
    const number = inputs.push(input)
    begun.resolve()
    if (number === 1) await mayEnd.promise
    return number
  }
  return { work, inputs, begun: begun.promise, finish: () => mayEnd.resolve() }
}

describe.each(inThisRun(storeKinds))('a job on %s', (kind) => {
  it('has the same idempotency key in each attempt', async () => {
    const { hf } = await freshShop(kind)
    const keys: string[] = []
    const job = hf.job('mail', (_, { idempotencyKey }) => {
      if (keys.push(idempotencyKey) === 1) throw new Error('busy')
    })
    await job.start(hf)
    await advance(hf.worker([job]), HOUR)
    expect(keys).toEqual([keys[0], keys[0]])
  })

  it('keeps its slot after a cancellation, until its function has ended', async () => {
    const { hf } = await freshShop(kind)
    const { work, inputs, begun, finish } = stubborn()
    const job = hf.job('sync', work, { concurrency: 1 })
    const worker = hf.worker([job], { abandonTimeoutMs: 0 })
    await worker.start()
    const first = await job.start(hf, 'first')
    await begun
    await first.cancel()
    await expect(first.result()).rejects.toMatchObject({ code: 'WORK_CANCELLED' })
    const second = await job.start(hf, 'second')
    await worker.drain(BRIEFLY)
    expect(inputs).toEqual(['first'])
    finish()
    expect(await second.result()).toBe(2)
  })

  it.for<[string, (context: JobContext) => Promise<unknown>]>([
    ['has read its abort signal', ({ signal }) => aborted(signal)],
    [
      'has caught the error of a transaction',
      ({ transaction }) => transaction('a', (tx) => aborted(tx.signal)),
    ],
  ])('fails if it returns after its timeout and may have skipped work, because it %s', async ([, wait]) => {
    const { hf } = await freshShop(kind)
    const work = (_: unknown, context: JobContext) => wait(context).catch(() => {})
    const job = hf.job('import', work, { timeoutMs: 50, retry: retry(1) })
    const handle = await job.start(hf, undefined)
    await hf.worker([job]).drain()
    expect(await handle.state()).toBe('failed')
  })

  it('waits for an attempt that is still running after a worker restart, and uses its result', async () => {
    const { hf } = await freshShop(kind)
    const { work, inputs, begun, finish } = stubborn()
    const job = hf.job('import', work)
    const worker = hf.worker([job], { abandonTimeoutMs: 0 })
    await worker.start()
    const handle = await job.start(hf, 'a')
    await begun
    await worker.stop({ drainTimeoutMs: 0 })
    await worker.start()
    await worker.drain(BRIEFLY)
    expect(inputs).toEqual(['a'])
    finish()
    expect(await handle.result()).toBe(1)
  })

  it('holds its unique key until it is cancelled', async () => {
    const { hf } = await freshShop(kind)
    const { work, begun, finish } = stubborn()
    const job = hf.job('sync', work, { uniqueKey: () => 'ada' })
    await hf.worker([job]).start()
    const first = await job.start(hf, 1)
    await begun
    const whileRunning = await job.start(hf, 2)
    await first.cancel()
    const afterCancel = await job.start(hf, 3)
    finish()
    expect([whileRunning.isNew, afterCancel.isNew]).toEqual([false, true])
  })

  it("is taken over if its worker's lease has expired, but not right after a database outage", async () => {
    const { hf } = await freshShop(kind)
    const { store } = hf[INTERNALS]
    const job = hf.job('import', () => {})
    const handle = await job.start(hf)
    await store.execute(sql`
      update ${store.table('work')}
      set holder = 'silent', held_epoch = 1, epoch = 1, begun = 1, claimed_at_ms = started_at_ms`)
    const afterOutage = {
      hasExpiredRunner: true,
      isAfterOutage: true,
      wasLostInOutage: true,
      isInMemory: () => false,
    }
    expect(await sweep(store, { owner: 'other', leaseEpoch: 1n }, afterOutage)).toMatchObject({ released: 0 })
    await hf.worker([job]).drain()
    expect(await handle.state()).toBe('completed')
  })

  it('is not started if another item of the same startMany is rejected, even if the caller commits', async () => {
    const { hf } = await freshShop(kind)
    const ran: string[] = []
    const job = hf.job('mail', (to: string) => void ran.push(to))
    await job.start(hf, 'ada', { id: 'taken' })
    const starts = [{ input: 'bob' }, { input: 'eve', id: 'taken' }]
    await hf.transaction(async (tx) => {
      await expect(job.startMany(tx, starts)).rejects.toMatchObject({ code: 'WORK_ID_TAKEN' })
    })
    await hf.worker([job]).drain()
    expect(ran).toEqual(['ada'])
  })
})

describe.each(inThisRun(storeKinds))('a debounced job on %s', (kind) => {
  async function indexer(debounce: { periodMs: number; maxDelayMs?: number }, { failures = 0 } = {}) {
    const { hf } = await freshShop(kind)
    const ran: string[] = []
    function work(edit: string): void {
      if (ran.push(edit) <= failures) throw new Error('busy')
    }
    const index = hf.job('index', work, { debounce, retry: retry(2, HOUR) })
    return { hf, ran, start: (edit: string) => index.start(hf, edit), worker: hf.worker([index]) }
  }

  it('runs once, with the last input', async () => {
    const { ran, start, worker } = await indexer({ periodMs: HOUR })
    await start('a')
    await start('b')
    await advance(worker, 2 * HOUR)
    expect(ran).toEqual(['b'])
  })

  it('is followed by a new job if it is started again after it has begun, and the two do not overlap', async () => {
    const { ran, start, worker } = await indexer({ periodMs: 1 }, { failures: 1 })
    await start('a')
    await worker.drain()
    await start('b')
    await advance(worker, 2 * HOUR)
    expect(ran).toEqual(['a', 'a', 'b'])
  })

  it('becomes due after maxDelayMs, and later starts no longer change the due job', async () => {
    const { hf, ran, start, worker } = await indexer({ periodMs: HOUR, maxDelayMs: 2 * HOUR })
    await start('a')
    await advance(hf.worker([]), 3 * HOUR)
    await start('b')
    await start('c')
    await worker.drain()
    expect(ran).toEqual(['b'])
  })
})
