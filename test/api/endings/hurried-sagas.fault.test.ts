/**
 * A saga's code must never freeze its worker or crash its process. The worker has a process of its own, so that the
 * test survives if it does.
 */
import { expect, it } from 'vitest'
import { startFixture } from '#support/process'
import { storeKinds } from '#support/stores'
import { until } from '#support/wait'
import { freshShop } from '../messages/shop.ts'
import { defineHurried, HURRIED } from './hurried-sagas.ts'

async function startWorker(url: string) {
  const worker = startFixture(new URL('./hurried-process.ts', import.meta.url), { args: [url] })
  await worker.line((line) => line.ready === true)
  return worker
}

it.for(storeKinds)(
  'a saga with an endless catch loop or an unawaited call neither freezes nor crashes its worker, on %s',
  async (kind) => {
    const { hf, url } = await freshShop(kind)
    const worker = await startWorker(url)
    for (const saga of defineHurried(hf)) {
      const [expected] = HURRIED[saga.name] ?? []
      const handle = await saga.start(hf, undefined)
      if (expected === 'cancelled')
        await until(async () => (await handle.state()) === 'waiting').then(() => handle.cancel())
      await handle.result({ signal: AbortSignal.timeout(60_000) }).catch(() => {})
      expect([saga.name, await handle.state(), worker.stderr()]).toEqual([saga.name, expected, ''])
    }
    expect(await hf.job('ping', () => '').run(undefined)).toBe('pong')
  },
)

it("an unhandled rejection that does not come from a saga's call still ends the Node process", async () => {
  const { hf, url } = await freshShop('sqlite')
  const worker = await startWorker(url)
  await hf.saga('careless', async () => {}).start(hf, undefined)
  expect((await worker.exited).code).toBe(1)
  expect(worker.stderr()).toContain('nobody handles this')
})
