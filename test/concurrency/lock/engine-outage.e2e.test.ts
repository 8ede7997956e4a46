/**
 * Work that cannot acquire a lock because the engine is down waits for it. Every caller here has a single attempt.
 * @module-tag slow
 */
import { createServer } from 'node:http'
import { type Holdfast, type OwnTransaction, silentLog } from 'holdfast'
import { createAdmin } from 'holdfast/admin'
import { sagaStep, toNodeHandler } from 'holdfast/http'
import { createLocks } from 'holdfast/lock'
import * as v from 'valibot'
import { describe, expect, it, onTestFinished } from 'vitest'
import { openHoldfast } from '#support/database/open-holdfast'
import { freshHoldfast } from '#support/fresh-holdfast'
import { freshDatabase } from '#support/postgres'
import { tcpProxy } from '#support/tcp-proxy'
import { LONG_WAIT_MS } from '#support/time/limits'
import { until } from '#support/wait'
import { listen } from '../../participant/listen.ts'

type Hf = Holdfast<OwnTransaction>
type Caller = (hf: Hf, work: () => Promise<void>, timeoutMs: number) => Promise<unknown>

const retry = { maxAttempts: 1, initialDelayMs: 1, maxDelayMs: 1 }
const fail = () => Promise.reject(Object.assign(new Error('declined'), { final: true }))

async function start(hf: Hf, definition: ReturnType<Hf['job']> | ReturnType<Hf['saga']>): Promise<void> {
  await hf.worker([definition]).start()
  await definition.start(hf, undefined)
}

const ordersOf = (hf: Hf) => hf.topic('orders', { events: { placed: v.number() }, key: String })

const CALLERS: Record<string, Caller> = {
  'a job': (hf, work, timeoutMs) => start(hf, hf.job('bill', work, { retry, timeoutMs })),
  "a job's transaction": (hf, work, timeoutMs) =>
    start(
      hf,
      hf.job('bill', (_, { transaction }) => transaction('debit', work, { timeoutMs }), { retry }),
    ),
  'a step': (hf, work, timeoutMs) =>
    start(
      hf,
      hf.saga('order', (s) => s.step('book', work, { retry, timeoutMs })),
    ),
  'a transaction step': (hf, work, timeoutMs) =>
    start(
      hf,
      hf.saga('order', (s) => s.transaction('book', work, { retry, timeoutMs })),
    ),
  'a compensation': (hf, compensate, timeoutMs) =>
    start(
      hf,
      hf.saga('order', async (s) => {
        await s.step('book', () => {}, { compensate, compensateRetry: retry, timeoutMs })
        await s.step('charge', fail)
      }),
    ),
  async 'a handler'(hf, placed, handlerTimeoutMs) {
    await hf.worker([ordersOf(hf).consumer('billing', { placed }, { retry, handlerTimeoutMs })]).start()
    await ordersOf(hf).publish(hf, 'placed', 1)
  },
  async 'a participant'(hf, work, timeoutMs) {
    const service = await listen(createServer(toNodeHandler(sagaStep(hf, { do: work, timeoutMs }))))
    onTestFinished(async () => service[Symbol.asyncDispose]())
    await start(
      hf,
      hf.saga('order', (s) => s.http('book', { url: service.url, input: null, compensate: false, retry })),
    )
  },
}

/** The locks are in a second database, as on a shard that is not the home store. */
async function open() {
  const [fresh, home] = [await freshHoldfast('postgres', { log: silentLog }), await freshDatabase('migrated')]
  const url = new URL(home.url)
  const proxy = await tcpProxy({ target: { host: url.hostname, port: Number(url.port) } })
  url.port = String(proxy.port)
  const homeHf = openHoldfast(url.href, { log: silentLog })
  onTestFinished(async () => {
    await fresh[Symbol.asyncDispose]()
    await homeHf.close()
    await proxy.close()
    await home.drop()
  })
  const admin = createAdmin(fresh.hf)
  async function hasFailed(): Promise<boolean> {
    const ended = "select 1 from holdfast.holdfast_work where state = 'stuck' or ended_at_ms is not null"
    const rows = await fresh.hf.transaction((tx) => tx.query(ended))
    return rows.length > 0 || Boolean((await admin.deadLetters())?.items.length)
  }
  return { hf: fresh.hf, locks: createLocks(homeHf), proxy, hasFailed }
}

describe.each(Object.entries(CALLERS))('%s', (_, call) => {
  // With default options, a handler times out while `acquire` is still waiting, because both allow 30 s.
  const ENDINGS = [
    ['acquire gives up', { waitTimeoutMs: 100, timeoutMs: LONG_WAIT_MS }],
    ['the attempt times out first', { waitTimeoutMs: 2_000, timeoutMs: 1_500 }],
  ] as const

  it.for(ENDINGS)('waits for the engine if %s', async ([, { waitTimeoutMs, timeoutMs }]) => {
    const { hf, locks, proxy, hasFailed } = await open()
    let [attempts, isDone] = [0, false]
    proxy.refuse()
    async function work(): Promise<void> {
      const attempt = ++attempts
      if (attempt === 2) proxy.heal()
      await locks.withLock(`seat-${attempt}`, () => {}, { waitTimeoutMs })
      isDone ||= attempt > 1
    }
    await call(hf, work, timeoutMs)
    await until(async () => isDone || hasFailed())
    expect(isDone).toBe(true)
  })

  it('waits for a silent engine, if the attempt times out before the first request does', async () => {
    const { hf, locks, proxy, hasFailed } = await open()
    await locks.withLock('first', () => {})
    let attempts = 0
    proxy.blackHole()
    async function work(): Promise<void> {
      if (++attempts === 1) await locks.withLock('seat', () => {}, { waitTimeoutMs: 4_000 })
    }
    await call(hf, work, 2_500)
    await until(async () => attempts > 1 || hasFailed())
    proxy.heal()
    proxy.cut()
    expect(attempts).toBe(2)
  })

  it.for(ENDINGS)('uses up its attempt on a lock that is taken if %s', async ([, limits]) => {
    const { hf, locks, hasFailed } = await open()
    await using _taken = await locks.acquire('seat')
    let attempts = 0
    async function work(): Promise<void> {
      attempts++
      await locks.withLock('seat', () => {}, { waitTimeoutMs: limits.waitTimeoutMs })
    }
    await call(hf, work, limits.timeoutMs)
    await until(async () => attempts > 1 || hasFailed())
    expect(attempts).toBe(1)
  })
})

it('counts an attempt whose release has failed, because its work has run', async () => {
  const { hf, locks, proxy, hasFailed } = await open()
  const errors: unknown[] = []
  const job = hf.job(
    'bill',
    async () => {
      const lock = await locks.acquire('seat', { ttlMs: 2_000 })
      proxy.refuse()
      proxy.cut()
      await lock.release().catch((error) => {
        errors.push(error)
        throw error
      })
    },
    { retry },
  )
  await start(hf, job)
  await until(async () => errors.length > 1 || hasFailed())
  expect(errors).toMatchObject([{ code: 'LOCK_ENGINE_UNAVAILABLE', details: { action: 'release' } }])
})
