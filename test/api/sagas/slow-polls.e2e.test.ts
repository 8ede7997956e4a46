import { setTimeout as sleep } from 'node:timers/promises'
import { expect, it, onTestFinished, vi } from 'vitest'
import { until } from '#support/wait'
import { internalsOf } from '../../../src/api/internals.ts'
import { freshShop } from '../messages/shop.ts'

it('ends no sleep early after the reply to a poll was slow', async () => {
  const { hf } = await freshShop('postgres')
  const nap = hf.saga('nap', (s) => s.sleep('nap', 2_000))
  await hf.worker([nap]).start()
  const { store } = internalsOf('test', hf)
  const read = store.read.bind(store)
  let polls = 0
  const slow = vi.spyOn(store, 'read').mockImplementation(async (...given) => {
    const rows = await read(...given)
    if ('is_registered' in (rows[0] ?? {}) && ++polls <= 2) await sleep(1_000)
    return rows
  })
  onTestFinished(() => slow.mockRestore())
  await until(() => polls >= 2)
  const startedAtMs = performance.now()
  await (await nap.start(hf, undefined)).result()
  expect(performance.now() - startedAtMs).toBeGreaterThan(1_900)
})
