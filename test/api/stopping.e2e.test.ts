/** A clean stop with default options lets slow work finish, in all workers at once. */
import { setTimeout as sleep } from 'node:timers/promises'
import { expect, it } from 'vitest'
import { until } from '#support/wait'
import { deferred } from '../../src/core/time/deferred.ts'
import { freshShop, openShop, record } from './messages/shop.ts'

it('lets a job, a step and a handler of 11 s finish, so that the next process repeats none', async () => {
  const { hf, url, effects, orders } = await freshShop('postgres')
  const sent: string[] = []
  // Like many clients, this one does not accept an abort signal.
  async function send(what: string) {
    sent.push(what)
    await sleep(11_000)
  }
  const define = (shop: Pick<ReturnType<typeof openShop>, 'hf' | 'orders'>) =>
    [
      shop.hf.job('mail', () => send('job'), { retry: { maxAttempts: 1 } }),
      shop.hf.saga('order', (s) => s.step('mail', () => send('step'))),
      shop.orders.consumer('mailer', {
        async placed(tx) {
          await send('handler')
          await record(tx, 'handled')
        },
      }),
    ] as const
  const old = openShop(url)
  await old.hf.worker(define(old)).start()
  const [job, saga, consumer] = define({ hf, orders })
  const handles = [await job.start(hf, undefined), await saga.start(hf, undefined)]
  await orders.publish(hf, 'placed', { id: 'a', n: 1 })
  await until(() => sent.length === 3)

  await Promise.all([old.hf.close(), hf.worker([job, saga, consumer]).start()])
  await Promise.all(handles.map((handle) => handle.result()))
  await until(async () => (await effects()).length > 0)
  expect(sent.toSorted()).toEqual(['handler', 'job', 'step'])
})

it('stops all workers from claiming while close() waits for the jobs of one of them', async () => {
  const { hf } = await freshShop('postgres')
  const names = ['mail', 'pdf', 'sync']
  const [begun, mayEnd] = [[] as string[], names.map(() => deferred<void>())]
  const handles = []
  for (const [i, name] of names.entries()) {
    const work = async () => {
      begun.push(name)
      await mayEnd[i]?.promise
    }
    const job = hf.job(name, work, { concurrencyPerWorker: 1 })
    handles.push(await job.startMany(hf, [{ input: undefined }, { input: undefined }]))
    await hf.worker([job]).start()
  }
  await until(() => begun.length === 3)
  const closed = hf.close()
  // The newest worker is the last to finish.
  for (const [i, [first]] of handles.slice(0, -1).entries()) {
    mayEnd[i]?.resolve()
    await first?.result()
  }
  await sleep(500)
  mayEnd.at(-1)?.resolve()
  await closed
  expect(begun.toSorted()).toEqual(names)
})
