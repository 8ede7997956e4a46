/**
 * While a backup keeps an old snapshot open, the poll for jobs and sagas starts at a floor.
 * @module-tag slow
 */
import { once } from 'node:events'
import { describe, expect, it, onTestFinished } from 'vitest'
import { endLeases, LONG_TTL_MS } from '#support/leases'
import { freshDatabase } from '#support/postgres'
import { startFixture } from '#support/process'
import { LONG_WAIT_MS } from '#support/time/limits'
import { until } from '#support/wait'
import { openOldSnapshot, Process, startJobs } from './growth.ts'
import { expectBeginsInTime, openShop, type Shop } from './shop-under-snapshot.ts'

const ADA = { actor: 'ada' }
const HOUR_MS = 3_600_000

async function openProcesses() {
  const { url, drop } = await freshDatabase('migrated')
  onTestFinished(drop)
  const [worker, web] = [new Process(url), new Process(url)]
  for (const process of [worker, web]) onTestFinished(async () => process[Symbol.asyncDispose]())
  return { url, worker, web }
}

/** Leaves the dead rows of 20,000 jobs that have waited and run. */
const LEAVE_DEAD_JOBS = `
  insert into holdfast.holdfast_work (incarnation, started_at_ms, id, name, phase, due_at_ms, work_key)
    select i, 1, md5(i::text), 'mail', 'forward', i, '' from generate_series(1, 20000) as i;
  update holdfast.holdfast_work set held_epoch = 1 where started_at_ms = 1;
  delete from holdfast.holdfast_work where started_at_ms = 1`

it('touches about as many pages for a job after 20,000 others as before them', async () => {
  const { url, worker, web } = await openProcesses()
  const pass = await startJobs(worker, web)
  await pass(10)
  const pagesPerJob = () => worker.pagesOf(10, () => pass(1))
  const first = await pagesPerJob()
  await using _snapshot = await openOldSnapshot(url)
  await web.pool.query(LEAVE_DEAD_JOBS)
  // Some rounds come before the snapshot is noticed, or include a poll without the floor.
  await until(async () => (await pagesPerJob()) < 3 * first, { deadlineMs: 60_000 })

  // Every five seconds, the worker also looks for the items of dead workers.
  const sweeps = () => worker.sent.filter((text) => text.includes('is_former')).length
  const before = sweeps()
  const pagesWithSweep = await worker.pagesOf(1, () => until(() => sweeps() > before).then(() => pass(1)))
  expect(pagesWithSweep).toBeLessThan(20_000 / 2)
})

it('slows down jobs with a limit per key only until the snapshot ends', async () => {
  const { url, worker, web } = await openProcesses()
  const pass = await startJobs(worker, web, { key: String, concurrencyPerKey: 1 })
  await pass(10)
  const pagesPerJob = () => worker.pagesOf(10, () => pass(1))
  const first = await pagesPerJob()
  {
    await using _snapshot = await openOldSnapshot(url)
    await web.pool.query(LEAVE_DEAD_JOBS)
    expect(await pagesPerJob()).toBeGreaterThan(3 * first)
  }
  await web.pool.query('vacuum holdfast.holdfast_work')
  await until(async () => (await pagesPerJob()) < 2 * first)
})

describe.concurrent('an item that becomes due under an old snapshot', () => {
  async function inSlowTransaction({ web }: Shop, start: (tx: never) => Promise<unknown>) {
    const late = await web.pool.connect()
    await late.query('begin')
    await start(late as never)
    return () => late.query('commit').finally(() => late.release())
  }

  const untilParked = ({ web }: Shop) =>
    until(() => web.number("select count(waits_for) from holdfast.holdfast_work where name = 'order'"))

  /** Each case prepares an item, and returns the function that makes it due. */
  const CASES: Record<string, (shop: Shop) => Promise<() => Promise<unknown>>> = {
    'a slow commit': (shop) => inSlowTransaction(shop, (tx) => shop.mail.start(tx, 'item')),
    'a slow commit of holdfast_start': (shop) =>
      inSlowTransaction(shop, (tx: Shop['web']['pool']) =>
        tx.query(`select holdfast.holdfast_start('mail', '"item"')`),
      ),
    async 'a signal'(shop) {
      const order = await shop.order.start(shop.hf, 'signal')
      await untilParked(shop)
      return () => order.signal('paid', 1)
    },
    async 'the end of a child'(shop) {
      await shop.order.start(shop.hf, 'child')
      await untilParked(shop)
      return () => shop.hf.worker([shop.parcel]).drain()
    },
    async 'a release by a worker that stops'({ web }) {
      const other = web.open()
      let isRunning = false
      const mail = other.job('mail', (_: string, { signal }) => {
        isRunning = true
        return once(signal, 'abort').then(() => signal.throwIfAborted())
      })
      const worker = other.worker([mail], { ttlMs: LONG_TTL_MS })
      await worker.start()
      // An idle worker holds a job from the start if its own process has started it.
      await mail.start(other, 'item')
      await until(() => isRunning)
      return () => worker.stop({ drainTimeoutMs: 0 })
    },
    async "an operator's retry"({ admin, mail, broken }) {
      broken.add('item')
      await expect(mail.run('item', { id: 'failed' })).rejects.toThrow('no such address')
      broken.clear()
      return () => admin.run({ action: 'work.retry', filter: { ids: ['failed'] } }, ADA)
    },
    async "an operator's run of a delayed job"({ hf, admin, mail }) {
      await mail.start(hf, 'item', { id: 'later', delayMs: HOUR_MS })
      return () => admin.run({ action: 'work.run', filter: { ids: ['later'] } }, ADA)
    },
    async 'a resumed kind'({ hf, admin, sync }) {
      await admin.run({ action: 'workers.pause', filter: { name: 'sync' } }, ADA)
      await sync.start(hf, 'item')
      return () => admin.run({ action: 'workers.resume', filter: { name: 'sync' } }, ADA)
    },
    async 'a due time that is changed by hand'({ hf, mail, web }) {
      await mail.start(hf, 'item', { id: 'later', delayMs: HOUR_MS })
      return () => web.pool.query("update holdfast.holdfast_work set due_at_ms = 1 where id = 'later'")
    },
  }

  it.each(Object.entries(CASES))('begins by the next poll without a floor after %s', async (_, prepare) => {
    await using shop = await openShop()
    await expectBeginsInTime(shop, await prepare(shop))
  })

  it('begins by the next poll without a floor after the release of a crashed worker', async (test) => {
    await using shop = await openShop()
    const other = startFixture(new URL('holding-worker.ts', import.meta.url), {
      args: [shop.url],
      isKilledByCaller: true,
    })
    test.onTestFinished(async () => void (await other.kill()))
    await other.line(({ event }) => event === 'running')
    await expectBeginsInTime(shop, async () => {
      await other.kill()
      await endLeases(shop.hf, { owner: 'crashing' })
      const isHeld = "select count(held_epoch) from holdfast.holdfast_work where holder like 'crashing%'"
      await until(async () => (await shop.web.number(isHeld)) === 0)
    })
  })

  it('does not wait for a long poll interval after a slow commit', async () => {
    await using shop = await openShop(2 * LONG_WAIT_MS)
    const commit = await inSlowTransaction(shop, (tx) => shop.mail.start(tx, 'item'))
    await shop.raiseFloor()
    await commit()
    await until(() => shop.begun.includes('item'))
  })

  it('is not overtaken by a later job of its key', async () => {
    await using shop = await openShop()
    const { hf, sync, web, begun } = shop
    await sync.start(hf, 'first', { id: 'hidden', delayMs: HOUR_MS })
    await shop.raiseFloor()
    // Only a poll without the floor can find this job.
    await web.pool.query("update holdfast.holdfast_work set due_at_ms = 1 where id = 'hidden'")
    await sync.run('second')
    expect(begun).toEqual(['first', 'second'])
  })
})
