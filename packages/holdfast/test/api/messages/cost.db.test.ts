import { expect, it } from 'vitest'
import { until } from '../../../../../test/support/wait.ts'
import { freshShop } from './shop.ts'
import { recordRoundTrips } from './statements.ts'

const range = (length: number) => Array.from({ length }, (_, i) => i)

it('reads and renews the leases of all sagas and consumers with one statement a second', async () => {
  const { hf, orders } = await freshShop('postgres')
  const sagas = range(20).map((i) => hf.saga(`s${i}`, async () => {}))
  const consumers = range(5).map((i) => orders.consumer(`c${i}`, { placed() {} }))
  await hf.worker([...sagas, ...consumers]).start()
  const texts = recordRoundTrips()
  const polls = () => texts.filter((text) => text.includes('left_ms')).length
  const startMs = performance.now()
  await until(() => polls() >= 5)
  expect(performance.now() - startMs).toBeGreaterThan(2_000) // a busy machine only makes this longer
})
