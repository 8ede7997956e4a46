/** A replay, even after a deploy or a retry, sees the same signals, errors and outcomes as the first run. */

import type { SagaContext } from 'holdfast'
import { checkUpgrade } from 'holdfast/admin'
import { describe, expect, it } from 'vitest'
import { inThisRun } from '#support/stores'
import { until } from '#support/wait'
import { countWork, operate } from '../operator/operate.ts'
import { quick, startWorker, stores } from '../stores.ts'

const fail = (message: string) => () => Promise.reject(new Error(message))
const once = { maxAttempts: 1 }

describe.each(inThisRun(stores))('replays on $name', ({ open }) => {
  it('receives a signal once if the wait has a timeout', async () => {
    await using opened = await open()
    const { hf } = opened
    const cart = hf.saga('cart', async (s) => {
      const first = await s.receive('item', { timeoutMs: 600_000 })
      await s.sleep('a while', 100)
      return [first, await s.receive('item')]
    })
    await using _worker = await startWorker(hf, [cart], { alwaysReplay: true })
    const handle = await cart.start(hf, undefined)
    for (const item of ['tea', 'milk']) await handle.signal('item', item)
    expect(await handle.result()).toEqual(['tea', 'milk'])
  })

  it('can still receive a signal after the losing branches of two s.race calls have each received it', async () => {
    await using opened = await open()
    const { hf } = opened
    const cart = hf.saga('cart', async (s) => {
      for (let i = 0; i < 2; i++)
        await s.race('first', {
          loser: (b) => b.receive('item').then(() => b.receive('never')),
          winner: (b) => b.sleep('a while', 50),
        })
      return s.receive('item', { timeoutMs: 0 })
    })
    const handle = await cart.start(hf, undefined)
    await handle.signal('item', 'tea')
    await using _worker = await startWorker(hf, [cart])
    expect(await handle.result()).toBe('tea')
  })

  it('throws the error of the step, although its compensation has failed once', async () => {
    await using opened = await open()
    const { hf } = opened
    const pay = hf.saga('pay', (s) =>
      s
        .step('charge', fail('no reply'), {
          retry: once,
          compensate: ({ attempt }) => attempt === 1 && fail('bank is busy')(),
          compensateRetry: quick,
        })
        .catch((error: Error) => s.step('next', () => error.message)),
    )
    await using _worker = await startWorker(hf, [pay], { alwaysReplay: true })
    expect(await pay.run(undefined)).toContain('no reply')
  })

  it.each(['renames the branch of the step', 'moves the step out of its branch'])(
    'does not repeat a step if a deploy %s',
    async (change) => {
      await using opened = await open()
      const { hf } = opened
      let charges = 0
      const charge = (s: SagaContext) => s.step('charge', () => ++charges)
      const before = hf.saga('pay', (s) =>
        s.all('all', { card: (b) => charge(b).then(() => b.receive('go')) }),
      )
      const after = hf.saga('pay', (s): Promise<unknown> => {
        if (change === 'renames the branch of the step') return s.all('all', { visa: charge })
        return s.all('all', { card: async () => {} }).then(() => charge(s))
      })
      const old = await startWorker(hf, [before])
      const handle = await before.start(hf, undefined)
      await until(() => charges === 1)
      await old.stop()
      expect((await checkUpgrade(hf, [after])).problems).toHaveLength(1)
      await handle.signal('go')
      await using _worker = await startWorker(hf, [after])
      await until(async () => (await countWork(hf, { waitsFor: 'code' })) === 1)
      expect(charges).toBe(1)
    },
  )

  it("rejects an operator's retry from a step while a compensation has an unknown outcome", async () => {
    await using opened = await open()
    const { hf } = opened
    const order = hf.saga('order', async (s) => {
      await s.step('charge', () => 1, { compensate: fail('no reply'), compensateRetry: once })
      await s.step('ship', fail('no courier'), { retry: once })
    })
    await using _worker = await startWorker(hf, [order])
    await order.start(hf, undefined, { id: 'a' })
    await until(async () => (await countWork(hf, { state: 'stuck' })) === 1)
    const retry = { action: 'work.retry', filter: { ids: ['a'] }, from: 'ship' } as const
    await expect(operate(hf, { ...retry, acceptRepeats: ['charge', 'ship'] })).rejects.toThrow(
      'has not finished a compensation',
    )
  })

  it('does not repeat an earlier, caught failure when an operator retries from a later step', async () => {
    await using opened = await open()
    const { hf } = opened
    const cards: string[] = []
    const order = hf.saga('order', async (s) => {
      await s
        .step('A', () => cards.push('A') && fail('no reply')(), { retry: once, compensate: () => {} })
        .catch(() => s.step('B', () => cards.push('B')))
      await s.step('ship', () => 1)
    })
    await using _worker = await startWorker(hf, [order])
    await order.run(undefined, { id: 'a' })
    await operate(hf, { action: 'work.retry', filter: { ids: ['a'] }, from: 'ship', acceptRepeats: ['ship'] })
    await order.get('a').result()
    expect(cards).toEqual(['A', 'B'])
  })
})
