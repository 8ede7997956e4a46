import { setTimeout as sleep } from 'node:timers/promises'
import { expect, it } from 'vitest'
import { until } from '#support/wait'
import { deferred } from '../../../src/core/time/deferred.ts'
import { freshShop, openShop } from '../messages/shop.ts'

const quickly = { pollIntervalMs: 10, concurrency: 100 }
const times = <T>(length: number, make: (i: number) => T) =>
  Promise.all(Array.from({ length }, (_, i) => make(i)))

it('lets running steps finish when a second worker joins, and starts other sagas meanwhile', async () => {
  const shop = await freshShop('postgres')
  const finish = deferred<void>()
  const signals: AbortSignal[] = []
  const define = ({ hf }: typeof shop) =>
    hf.saga('report', (s, isLong: boolean) =>
      s.step('render', async ({ signal }) => {
        if (!isLong) return
        signals.push(signal)
        await finish.promise
      }),
    )
  const report = define(shop)
  for (let i = 0; i < 32; i++) await report.start(shop.hf, true, { id: `long-${i}` })
  await shop.hf.worker([report], quickly).start()
  await until(() => signals.length === 32)
  const second = openShop(shop.url)
  const joining = second.hf.worker([define(second)], quickly).start()
  await sleep(6_500) // longer than a stopping worker waits
  await times(32, async (i) =>
    (
      await second.hf.transaction((tx) => define(second).start(tx, false, { id: `short-${i}`, delayMs: 1 }))
    ).result(),
  )
  finish.resolve()
  await times(32, (i) => report.get(`long-${i}`).result())
  await joining
  expect(signals.map(({ aborted }) => aborted)).toEqual(Array(32).fill(false))
})
