/**
 * The connection of a write goes silent, and the application catches the error. Nothing may complete without that write.
 * @module-tag slow
 */

import { once } from 'node:events'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { type Holdfast, holdfast, type JobContext, type OwnTransaction, silentLog } from 'holdfast'
import { sagaStep, toNodeHandler } from 'holdfast/http'
import { createTwoPhase } from 'holdfast/two-phase'
import * as v from 'valibot'
import { describe, it, type TestContext } from 'vitest'
import { silencingProxy } from '#support/database/silencing-proxy'
import { freshHoldfast } from '#support/fresh-holdfast'
import { until } from '#support/wait'

/** Long enough that a stalled machine does not reach it before the connection goes silent. */
const timeoutMs = 15_000
const WRITE = /insert into item/
const write = (tx: OwnTransaction) => tx.execute('insert into item default values')
const ignore = () => {}
const key = { scope: 'test', idempotencyKey: 'row-8' }

async function open({ onTestFinished }: TestContext, options?: { losesCancelRequests: boolean }) {
  const direct = await freshHoldfast('postgres')
  await direct.query('create table item (n serial)')
  const proxy = await silencingProxy(direct.url, options)
  const hf = holdfast(proxy.url, { log: silentLog })
  onTestFinished(async () => {
    await hf.close()
    for (const one of [proxy, direct]) await one[Symbol.asyncDispose]()
  })
  proxy.silenceAt(WRITE)
  const counts = async () => ({
    rows: (await direct.query('select from item')).length,
    silenced: proxy.silenced(),
  })

  /** Handles one event with a single attempt, and resolves when it has become a dead letter. */
  async function handleUntilDead(
    placed: (tx: OwnTransaction) => unknown,
    handlerTimeoutMs?: number,
  ): Promise<void> {
    const orders = hf.topic('orders', { events: { placed: v.string() }, key: String })
    await hf
      .worker([orders.consumer('billing', { placed }, { handlerTimeoutMs, retry: { maxAttempts: 1 } })])
      .start()
    await orders.publish(hf, 'placed', 'o-1')
    await until(async () => (await direct.query('select from holdfast.holdfast_dead_letter')).length, {
      intervalMs: 200,
    })
  }
  return { hf, proxy, counts, handleUntilDead }
}

describe.concurrent('a database connection that stops responding', () => {
  it.for<[string, (hf: Holdfast<OwnTransaction>, job: JobContext<OwnTransaction>) => Promise<unknown>]>([
    ['hf.once', (hf) => hf.once(key, write, { timeoutMs })],
    ['hf.transaction', (hf) => hf.transaction(write, { timeoutMs })],
    [
      'a call with a timeout signal',
      (hf) => hf.transaction(write, { signal: AbortSignal.timeout(timeoutMs) }),
    ],
    ["the job's transaction function", (_, job) => job.transaction('row', write, { timeoutMs })],
  ])('causes a retry instead of a lost write if a job catches the error from %s', async ([, call], test) => {
    const { hf, counts } = await open(test)
    const job = hf.job('import', (_: null, context) => call(hf, context).catch(ignore))
    await hf.worker([job]).start()
    await job.run(null)
    test.expect(await counts()).toEqual({ rows: 1, silenced: 1 })
  })

  it.for([
    ['a statement', 'bank', WRITE],
    ['PREPARE', 'bank', /prepare transaction/],
    ['the decision', 'shop', /insert into \S+holdfast_two_phase\b/],
  ] as const)(
    'does not let a job complete without its two-phase commit, if the connection hangs at %s',
    async ([, side, at], test) => {
      const sides = { shop: await open(test), bank: await open(test) }
      const { shop, bank } = sides
      bank.proxy.silenceAt(/never sent/)
      sides[side].proxy.silenceAt(at)
      const both = createTwoPhase(shop.hf, { shop: shop.hf, bank: bank.hf })
      const job = shop.hf.job('pay', () =>
        both.transaction((tx) => write(tx.bank), { timeoutMs }).catch(ignore),
      )
      await shop.hf.worker([job]).start()
      await job.run()
      test.expect([(await bank.counts()).rows, sides[side].proxy.silenced()]).toEqual([1, 1])
    },
  )

  it('causes a retry instead of a lost write in a step, a participant and a compensation', async (test) => {
    const { hf, proxy, counts } = await open(test)
    const participant = sagaStep(hf, { timeoutMs, do: (tx) => write(tx).catch(ignore), compensate: ignore })
    await using server = createServer(toNodeHandler(participant)).listen(0, '127.0.0.1')
    await once(server, 'listening')
    const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`
    const writeAlone = () => hf.transaction(write, { timeoutMs }).catch(ignore)
    const saga = hf.saga('order', async (s) => {
      const silenceNext = (name: string) => s.step(`silence ${name}`, () => proxy.silenceAt(WRITE))
      await s.step('plain', writeAlone, { compensate: writeAlone })
      await silenceNext('transaction')
      await s.transaction('transaction', (tx) => write(tx).catch(ignore), { timeoutMs })
      await silenceNext('participant')
      await s.http('participant', { url, input: null, compensate: true })
      await silenceNext('compensation')
      await s.step('pay', () => Promise.reject(new Error('declined')), { retry: { maxAttempts: 1 } })
    })
    await hf.worker([saga]).start()
    await test.expect(saga.run()).rejects.toThrow('declined')
    test.expect(await counts()).toEqual({ rows: 4, silenced: 4 })
  })

  it('uses up the attempt of a transaction step', async (test) => {
    const { hf, counts } = await open(test)
    const saga = hf.saga('order', (s) =>
      s.transaction('save', write, { timeoutMs, retry: { maxAttempts: 1 } }),
    )
    await hf.worker([saga]).start()
    await test.expect(saga.run()).rejects.toThrow('save')
    test.expect(await counts()).toEqual({ rows: 0, silenced: 1 })
  })

  it("uses up a handler's attempt if the connection is to a database other than the handler's own", async (test) => {
    const [own, other] = [await open(test), await open(test)]
    await own.handleUntilDead(() => other.hf.transaction(write, { timeoutMs }))
    test.expect(await other.counts()).toEqual({ rows: 0, silenced: 1 })
  })
})

describe.concurrent('a slow statement behind a proxy that loses cancel requests', () => {
  it('fails a job after maxAttempts, with an error that suggests a lost connection or a slow statement as the cause', async (test) => {
    const { hf } = await open(test, { losesCancelRequests: true })
    let runs = 0
    async function report(): Promise<void> {
      runs += 1
      await hf.transaction((tx) => tx.query('select pg_sleep(60)'), { timeoutMs }).catch(ignore)
    }
    const job = hf.job('report', report, { retry: { maxAttempts: 2 } })
    await hf.worker([job]).start()
    await test.expect(job.run()).rejects.toThrow(/connection was lost.*slow statement.*cancel requests/)
    test.expect(runs).toBe(2)
  })

  it("uses up a handler's attempt only once it has timed out three times in a row", async (test) => {
    const { handleUntilDead } = await open(test, { losesCancelRequests: true })
    let runs = 0
    await handleUntilDead((tx) => {
      runs += 1
      return tx.query('select pg_sleep(60)')
    }, timeoutMs)
    test.expect(runs).toBe(3)
  })
})

it('a job can catch TRANSACTION_TIMEOUT and complete if its own CPU-bound callback caused the timeout', async (test) => {
  const { hf } = await open(test)
  async function compute(tx: OwnTransaction): Promise<void> {
    await tx.query('select pg_sleep(0.05)')
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 2_500)
    await new Promise(ignore)
  }
  const report = () => hf.transaction(compute, { timeoutMs: 1_000 }).catch((error) => error.code)
  const job = hf.job('report', report, { retry: { maxAttempts: 1 } })
  await hf.worker([job]).start()
  test.expect(await job.run()).toBe('TRANSACTION_TIMEOUT')
})
