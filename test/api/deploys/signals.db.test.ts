/** A deploy changes a saga that waits in `s.receive` without a timeout. */
import type { SagaContext } from 'holdfast'
import { checkUpgrade } from 'holdfast/admin'
import { describe, expect, it } from 'vitest'
import { inThisRun, storeKinds } from '#support/stores'
import { freshShop, record } from '../messages/shop.ts'

const write = (s: SagaContext, name: string) => s.transaction(name, (tx) => record(tx, name))
const oldProvider = (s: SagaContext) => s.receive('paid')
const newProvider = (s: SagaContext) => write(s, 'new link').then(() => s.receive('settled'))
const patched = (s: SagaContext) => (s.patched('new provider') ? newProvider(s) : oldProvider(s))

describe.each(inThisRun(storeKinds))('a saga that waits for a signal on %s', (kind) => {
  it.for(['after a step', 'as its first call'])(
    '%s keeps its old code path after a patch, and checkUpgrade detects incompatible code',
    async (when) => {
      const { hf, effects } = await freshShop(kind)
      const order = (pay: (s: SagaContext) => Promise<unknown>) =>
        hf.saga('order', async (s) => {
          if (when === 'after a step') await s.step('link', () => {})
          await pay(s)
          await write(s, 'ship')
        })
      const handle = await order(oldProvider).start(hf, undefined)
      await hf.worker([order(oldProvider)]).drain()

      const problems: number[] = []
      for (const pay of [oldProvider, patched, newProvider, (s: SagaContext) => s.receive('settled')])
        problems.push((await checkUpgrade(hf, [order(pay)])).problems.length)
      expect(problems).toEqual([0, 0, 1, 1])

      await handle.signal('paid')
      await hf.worker([order(patched)]).drain()
      expect([await handle.state(), await effects()]).toEqual(['completed', ['ship']])
    },
  )
})
