/** `Promise.race` does not stop its losers, which can succeed while the saga continues on another path. */
import type { SagaContext } from 'holdfast'
import { createAdmin } from 'holdfast/admin'
import { advance } from 'holdfast/testing'
import { describe, expect, it } from 'vitest'
import { inThisRun, storeKinds } from '#support/stores'
import { freshShop } from '../messages/shop.ts'
import { ADA, HOUR, refuse, retry } from './shop.ts'

type Code = (s: SagaContext) => Promise<unknown>

/** Fails once, and succeeds one to two hours later. */
const slow = (s: SagaContext, name: string) =>
  s.step(name, ({ attempt }) => (attempt === 1 ? Promise.reject(new Error('503')) : name), {
    retry: retry(2, 2 * HOUR),
  })
const minute = (s: SagaContext) => s.sleep('patience', 60_000)

const FAULTY: Record<string, Code> = {
  'a sleep': (s) => Promise.race([slow(s, 'charge'), minute(s)]),
  'a sleep, and both results are mapped': (s) =>
    Promise.race([slow(s, 'charge').then(() => 'paid'), minute(s).then(() => 'late')]),
  'a receive that times out': (s) =>
    Promise.race([slow(s, 'charge'), s.receive('stop', { timeoutMs: 60_000 })]).catch(() => {}),
  'another step': (s) => Promise.any([slow(s, 'charge'), s.step('invoice', () => {})]),
}

const ITEMS = ['a', 'b', 'c', 'd', 'e']
const CORRECT: Record<string, Code> = {
  'awaits the loser later': async (s) => {
    const charge = slow(s, 'charge')
    await Promise.race([charge, minute(s)])
    await s.sleep('day', 5 * HOUR)
    await charge
  },
  'races the same step until it wins': async (s) => {
    const charge = slow(s, 'charge')
    while (!(await Promise.race([charge, minute(s)]))) await s.sleep('pause', 3 * HOUR)
  },
  'handles the result of the loser': async (s) => {
    const charge = slow(s, 'charge')
    const receipt = charge.then(() => s.step('receipt', () => {}))
    await Promise.race([charge, minute(s)])
    await receipt
  },
  'races a pool for a free slot': async (s) => {
    const pool = new Set<Promise<unknown>>()
    for (const item of ITEMS) {
      const running: Promise<unknown> = s.step(item, () => {}).finally(() => pool.delete(running))
      if (pool.add(running).size === 3) await Promise.race(pool)
      await s.sleep('pause', 1)
    }
    await Promise.all(pool)
  },
  'takes the winners out of a pool': async (s) => {
    const pool = new Map(ITEMS.map((item) => [item, s.step(item, () => item)]))
    while (pool.size > 0) pool.delete(await Promise.race(pool.values()))
  },
  'races several steps against one deadline': async (s) => {
    const deadline = s.sleep('deadline', 50 * HOUR)
    const steps = ITEMS.map((item) => s.step(item, () => {}))
    await Promise.all(steps.map((step) => Promise.race([step, deadline])))
  },
  'takes the first success of Promise.any': (s) =>
    Promise.any([s.step('card', () => refuse()), slow(s, 'transfer')]),
  'has a loser that fails': (s) =>
    Promise.race([
      s.step('card', () => Promise.reject(new Error('503')), { retry: retry(2, HOUR) }),
      minute(s),
    ]),
}

describe.each(inThisRun(storeKinds))('a saga that uses Promise.race, on %s', (kind) => {
  async function run(code: Code) {
    const { hf } = await freshShop(kind)
    const saga = hf.saga('checkout', (s) => code(s).then(() => s.sleep('delivery', 4 * HOUR)))
    const worker = hf.worker([saga])
    const handle = await saga.start(hf, undefined)
    await worker.drain()
    for (const ms of [120_000, 2 * HOUR, 4 * HOUR, 5 * HOUR]) await advance(worker, ms)
    return { hf, worker, handle }
  }

  it.for(Object.entries(FAULTY))(
    'is stuck until an operator decides, if a step has succeeded after it lost to %s',
    async ([, code]) => {
      const { hf, worker, handle } = await run(code)
      await expect(handle.result()).rejects.toMatchObject({
        code: 'WORK_STUCK',
        message: expect.stringMatching(/"charge".*s\.race/),
      })
      await createAdmin(hf).run({ action: 'work.skip', filter: { ids: [handle.id] } }, ADA)
      await worker.drain()
      expect(await handle.state()).toBe('completed')
    },
  )

  it.for(Object.entries(CORRECT))('completes if it %s', async ([, code]) => {
    expect(await (await run(code)).handle.state()).toBe('completed')
  })
})
