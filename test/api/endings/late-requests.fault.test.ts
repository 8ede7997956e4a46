/** A request or its reply is delayed, while other processes take over, clean up or retry. */
import type { OwnTransaction } from 'holdfast'
import { createAdmin } from 'holdfast/admin'
import { advance } from 'holdfast/testing'
import { createTwoPhase } from 'holdfast/two-phase'
import { afterEach, describe, expect, it, onTestFinished } from 'vitest'
import { endLeases, LONG_TTL_MS } from '#support/leases'
import { type TcpProxyOptions, tcpProxy } from '#support/tcp-proxy'
import { until } from '#support/wait'
import { failpoints } from '../../../src/api/testing/index.ts'
import { deferred } from '../../../src/core/time/deferred.ts'
import { freshShop, openShop, record } from '../messages/shop.ts'
import { ADA, HOUR, retry } from './shop.ts'

type Hf = ReturnType<typeof openShop>['hf']

afterEach(() => failpoints.reset())

/** Opens another process of the shop, whose connections pass through `onChunk`. */
async function openBehindProxy(url: string, onChunk: NonNullable<TcpProxyOptions['onChunk']>) {
  const { hostname, port } = new URL(url)
  const proxy = await tcpProxy({ target: { host: hostname, port: Number(port) }, onChunk })
  onTestFinished(() => proxy.close())
  return { proxy, hf: openShop(Object.assign(new URL(url), { port: proxy.port }).href).hf }
}

/**
 * Opens a process that loses one reply: the one that confirms the commit of the first request that contains
 * `marker`. That connection stays silent until the test cuts it.
 */
async function openLosingReply(url: string, marker: string) {
  const OUTSIDE_TRANSACTION = 'Z\0\0\0\x05I' // PostgreSQL's ReadyForQuery message
  const lost = deferred<void>()
  let marked: number | undefined
  const opened = await openBehindProxy(url, (chunk, direction, connection) => {
    if (direction === 'up' && chunk.includes(marker)) marked ??= connection
    if (direction === 'up' || connection !== marked || !chunk.includes(OUTSIDE_TRANSACTION)) return undefined
    lost.resolve()
    return 'silence'
  })
  return { ...opened, replyLost: lost.promise }
}

describe('a start whose reply is lost after the commit', () => {
  const UNKNOWN = { code: 'COMMIT_UNKNOWN', outcome: 'unknown' }

  it.each([
    { kept: 'a second', options: { retentionMs: 1_000 }, reply: UNKNOWN },
    { kept: 'a second after a failure', options: { failureRetentionMs: 1_000 }, fails: true, reply: UNKNOWN },
    { kept: 'the default time', options: {}, reply: { isNew: true } },
  ])('runs the job once if it is kept for $kept', async ({ options, fails, reply }) => {
    const { hf, url, effects } = await freshShop('postgres')
    const creditOn = (on: Hf) =>
      on.job(
        'credit',
        async (order: string, { transaction }) => {
          await transaction('credit', (tx) => record(tx, order))
          if (fails) throw new Error('on purpose')
        },
        { ...options, retry: retry(1) },
      )
    const caller = await openLosingReply(url, 'order-17')
    const credit = creditOn(caller.hf)
    await caller.hf.worker([credit], { ttlMs: LONG_TTL_MS }).start()
    const started = credit.start(caller.hf, 'order-17', { delayMs: 1 }).catch((error: unknown) => error)
    await caller.replyLost

    const readUnfinished = () =>
      hf.transaction((tx) => tx.query('select from holdfast.holdfast_work where ended_at_ms is null'))
    const other = openShop(url).hf
    const finishJobs = () =>
      until(
        async () => (await other.worker([creditOn(other)]).drain()) && (await readUnfinished()).length === 0,
      )
    await finishJobs()
    await advance(hf.worker([]), 2_000) // deletes the job, if it is short-lived
    expect(await effects()).toEqual(['order-17'])
    caller.proxy.cut()
    await started
    await finishJobs()
    expect(await effects()).toEqual(['order-17'])
    expect(await started).toMatchObject(reply)
  })
})

describe('a worker that has lost a saga', () => {
  it.each(['completed', 'waiting'])(
    'cannot compensate the %s child that a retry has started since',
    async (childState) => {
      const { hf, url, effects } = await freshShop('postgres')
      const write = (what: string) => (tx: OwnTransaction) => record(tx, what)
      function define(on: Hf) {
        const pay = on.saga('pay', async (s) => {
          await s.transaction('charge', write('charge'), { compensate: write('refund') })
          if (childState === 'waiting') await s.receive('approved')
        })
        const order = on.saga('order', async (s) => {
          await s.child('pay', pay, undefined)
          await s.receive('shipped')
        })
        return { order, pay }
      }
      const { order, pay } = define(hf)
      const worker = hf.worker([order, pay])
      const handle = await order.start(hf, undefined, { id: 'o' })
      await worker.drain()
      await handle.cancel(hf)

      // The first worker reads the child's state, and then asks it to compensate. That request is held.
      const healed = deferred<void>()
      onTestFinished(() => healed.resolve())
      let hasReadChild = false
      let isHeld = false
      const first = await openBehindProxy(url, (chunk, direction) => {
        if (direction === 'down') return undefined
        isHeld ||= hasReadChild && /begin/i.test(String(chunk))
        hasReadChild ||= chunk.includes('as pivots')
        return isHeld ? healed.promise : undefined
      })
      // The worker can reach the saga before its relay has started, so its start may be held as well.
      const started = first.hf.worker([define(first.hf).order], { ttlMs: LONG_TTL_MS }).start()
      await until(() => isHeld)

      await endLeases(hf)
      await worker.drain()
      expect(await handle.state()).toBe('cancelled')
      await createAdmin(hf).run({ action: 'work.retry', filter: { ids: ['o'] }, from: 'pay' }, ADA)
      await worker.drain()
      expect(await effects()).toEqual(['charge', 'refund', 'charge'])

      healed.resolve()
      await started
      await first.hf.close()
      await worker.drain()
      expect(await effects()).toEqual(['charge', 'refund', 'charge'])
      expect(await pay.get('o/pay').state()).toBe(childState)
    },
  )
})

it('does not give the late result of a deleted job to the next job with its id', async () => {
  const { hf, url } = await freshShop('postgres')
  const echo = hf.job('echo', (day: string) => day, { retentionMs: 5_000 })
  const replied = deferred<void>()
  onTestFinished(() => replied.resolve())
  await echo.start(hf, 'Monday', { id: 'sync' })
  failpoints.arm('work.journal.after', () => replied.promise, { times: 1 })
  const worker = hf.worker([echo], { ttlMs: LONG_TTL_MS })
  await worker.start()
  await until(async () => (await echo.get('sync').state()) === 'completed')
  await advance(openShop(url).hf.worker([]), 6_000)
  const tuesday = await hf.transaction((tx) => echo.start(tx, 'Tuesday', { id: 'sync', delayMs: HOUR }))

  const result = tuesday.result()
  replied.resolve()
  await advance(worker, HOUR)
  expect(await result).toBe('Tuesday')
})

describe('a coordinator that resumes after its commit decision was pruned', () => {
  it.each([
    { role: 'takes part', only: ['shop', 'bank'] },
    { role: 'does not take part', only: ['bank'] },
  ] as const)('reports an unknown outcome if the database of the log $role', async ({ only }) => {
    const [shop, bank] = [await freshShop('postgres'), await freshShop('postgres')]
    const coordinatorOn = (log: Hf) => createTwoPhase(log, { shop: log, bank: bank.hf })
    const paused = await openLosingReply(shop.url, 'insert into "holdfast"."holdfast_two_phase" ')
    const ended = coordinatorOn(paused.hf)
      .transaction((tx) => Promise.all(only.map((name) => record(tx[name], 'moved'))), { only })
      .catch((error: unknown) => error)
    await paused.replyLost

    const other = coordinatorOn(shop.hf)
    await other.recover()
    await advance(shop.hf.worker([other.recovery]), 2 * HOUR)
    await coordinatorOn(shop.hf).recover() // a new coordinator prunes in its first pass
    expect(await other.decisions({ finished: true })).toEqual([])
    paused.proxy.cut()

    expect(await ended).toMatchObject({ code: 'TWO_PHASE_IN_DOUBT', outcome: 'unknown' })
    expect(await bank.effects()).toEqual(['moved'])
    // An operator who looks up the transaction must not find it aborted.
    expect(await other.decisions({ finished: true })).toEqual([])
  })
})

it('does not let a late recovery pass record a pruned commit as aborted', async () => {
  const [shop, bank] = [await freshShop('postgres'), await freshShop('postgres')]
  const newCoordinator = () => createTwoPhase(shop.hf, { shop: shop.hf, bank: bank.hf })
  failpoints.arm('two-phase.committing', () => Promise.reject(new Error('the coordinator dies')), {
    times: 1,
  })
  await newCoordinator().transaction((tx) => record(tx.bank, 'moved'))

  // The first pass has seen the prepared branch, but has not read its decision yet.
  const [listed, resumed] = [deferred<void>(), deferred<void>()]
  onTestFinished(() => resumed.resolve())
  const pause = () => {
    listed.resolve()
    return resumed.promise
  }
  failpoints.arm('two-phase.recover.listed', pause, { times: 1 })
  const late = newCoordinator().recover({ inDoubtTimeoutMs: 0 })
  await listed.promise

  const other = newCoordinator()
  await other.recover()
  await advance(shop.hf.worker([other.recovery]), 2 * HOUR)
  await newCoordinator().recover() // a new coordinator prunes in its first pass
  expect(await other.decisions({ finished: true })).toEqual([])
  resumed.resolve()
  await late

  expect(await bank.effects()).toEqual(['moved'])
  expect(await other.decisions({ finished: true })).toEqual([])
})
