/** On SQLite, a transaction keeps its worker from renewing the lease. See primitives/callback/under-lease.ts. */
import { setTimeout as sleep } from 'node:timers/promises'
import { type Holdfast, type OwnTransaction, silentLog } from 'holdfast'
import { createAdmin } from 'holdfast/admin'
import { describe, expect, it } from 'vitest'
import { z } from 'zod'
import type { Foreign } from '#support/foreign'
import { freshHoldfast } from '#support/fresh-holdfast'
import { until } from '#support/wait'

const TTL_MS = 1_500
const LONG_MS = 1.2 * TTL_MS
const retry = (maxAttempts: number) => ({ retry: { maxAttempts, initialDelayMs: 20, maxDelayMs: 20 } })
const SPLIT = /split it into shorter transactions/

type Pause = (ms: number) => unknown
/** Blocks the event loop, as a slow SQLite statement does. */
const block: Pause = (ms) => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ms)
const PAUSES: Record<string, Pause> = { timers: sleep, statements: block }

async function open(pause: Pause = sleep) {
  const fresh = await freshHoldfast('sqlite', { log: silentLog })
  await fresh.query('create table effect (n integer)')
  const seen = { runs: 0 }
  return {
    ...fresh,
    seen,
    async long(tx: OwnTransaction): Promise<void> {
      seen.runs += 1
      await tx.execute('insert into effect values (1)')
      await pause(LONG_MS)
      await tx.execute('update effect set n = 2')
    },
    effects: async () => (await fresh.query('select * from effect')).length,
    /** Runs the work to its end, and returns its state and its errors. Gives up if it loops. */
    async finish(work: Foreign) {
      const handle = await work.start(fresh.hf, undefined)
      await fresh.hf.worker([work], { ttlMs: TTL_MS }).start()
      const hasEnded = async () => ['completed', 'failed', 'stuck'].includes(await handle.state())
      await until(async () => seen.runs > 4 || hasEnded())
      const item = await createAdmin(fresh.hf).workItem(handle.id)
      return {
        state: await handle.state(),
        errors: JSON.stringify(item, (_, value) => (typeof value === 'bigint' ? 0 : value)),
      }
    },
  }
}

type Define = (
  hf: Holdfast<OwnTransaction>,
  long: (tx: OwnTransaction) => Promise<void>,
  attempts: number,
) => unknown

const RECORDED: Record<string, Define> = {
  job: (hf, long, n) => hf.job('work', (_, { transaction }) => transaction('all', long), retry(n)),
  step: (hf, long, n) => hf.saga('work', (s) => s.transaction('all', long, retry(n))),
}

describe("a SQLite transaction that runs for longer than its worker's lease", () => {
  it.each(Object.keys(RECORDED))(
    'uses up the attempts of a %s, with an error that advises splitting the transaction',
    async (kind) => {
      await using on = await open()
      const ended = await on.finish(RECORDED[kind]?.(on.hf, on.long, 2))
      expect(ended).toEqual({ state: 'failed', errors: expect.stringMatching(SPLIT) })
      expect([on.seen.runs, await on.effects()]).toEqual([2, 0])
    },
  )

  it.each(Object.keys(PAUSES))(
    'uses up the attempts of a job that continues after hf.transaction, with %s',
    async (name) => {
      await using on = await open(PAUSES[name])
      const job = on.hf.job(
        'work',
        async (_, { signal }) => {
          await on.hf.transaction(on.long)
          await sleep(50, undefined, { signal })
        },
        retry(2),
      )
      expect(await on.finish(job)).toEqual({ state: 'failed', errors: expect.stringMatching(SPLIT) })
      expect([on.seen.runs, await on.effects()]).toEqual([2, 2])
    },
  )

  it('uses up the attempts of a handler that fails after slow statements', async () => {
    await using on = await open(block)
    const topic = on.hf.topic('topic', { events: { n: z.number() }, key: String })
    const n = (tx: OwnTransaction) => on.long(tx).then(() => Promise.reject(new Error('too late')))
    await on.hf.transaction((tx) => topic.publish(tx, 'n', 1))
    await on.hf.worker([topic.consumer('consumer', { n }, retry(2))], { ttlMs: TTL_MS }).start()
    const letters = () => on.query('select * from holdfast_dead_letter')
    await until(async () => on.seen.runs > 4 || (await letters()).length > 0)
    expect([on.seen.runs, (await letters()).length]).toEqual([2, 1])
  })
})

describe('long SQLite transactions that are allowed', () => {
  const COMMITS_ONCE: Record<string, [Pause, Define]> = {
    'the slow statements of a job': [block, RECORDED.job as Define],
    'the slow statements of a step': [block, RECORDED.step as Define],
    'a job that ends with hf.transaction': [
      sleep,
      (hf, long, n) => hf.job('work', () => hf.transaction(long), retry(n)),
    ],
    'a job that goes on after hf.once': [
      sleep,
      (hf, long, n) =>
        hf.job(
          'work',
          async (_, { idempotencyKey, signal }) => {
            await hf.once({ scope: 'test', idempotencyKey }, long)
            await sleep(50, undefined, { signal })
          },
          retry(n),
        ),
    ],
  }

  it.each(Object.keys(COMMITS_ONCE))('commits %s once, with a single attempt', async (name) => {
    const [pause, define] = COMMITS_ONCE[name] as [Pause, Define]
    await using on = await open(pause)
    expect((await on.finish(define(on.hf, on.long, 1))).state).toBe('completed')
    expect([on.seen.runs, await on.effects()]).toEqual([1, 1])
  })

  it('allows a long wait before the first statement, because the file is not locked yet', async () => {
    await using on = await open()
    const late = (tx: OwnTransaction) =>
      sleep(LONG_MS).then(() => void tx.execute('insert into effect values (1)'))
    expect((await on.finish(RECORDED.job?.(on.hf, late, 1))).state).toBe('completed')
    expect(await on.effects()).toBe(1)
  })

  it('lets a request run a long transaction, and a job that is blocked by it does not use up an attempt', async () => {
    await using on = await open()

    let hasBegun = false
    const job = on.hf.job(
      'work',
      async (_, { transaction }) => {
        hasBegun = true
        await until(() => on.seen.runs > 0)
        await transaction('short', (tx) => tx.execute('insert into effect values (1)'))
      },
      retry(1),
    )
    const request = until(() => hasBegun).then(() => on.hf.transaction(on.long))
    expect((await on.finish(job)).state).toBe('completed')
    await request
    expect(await on.effects()).toBe(2)
  })
})
