/** The guarantees of sagas, each in one short case. The `e2e` files of this folder have longer ones. */
import type { SagaContext } from 'holdfast'
import { createAdmin } from 'holdfast/admin'
import { failpoints } from 'holdfast/internal/testing'
import { describe, expect, it, onTestFinished } from 'vitest'
import { inThisRun, storeKinds } from '#support/stores'
import { ADA, refuse, retry } from '../endings/shop.ts'
import { freshShop, openShop, record } from '../messages/shop.ts'

type Point = (s: SagaContext, pass: () => unknown) => Promise<unknown>
const POINTS: [string, Point][] = [
  ['pivot', (s, pass) => s.pivot('charge', pass)],
  ['confirmation', (s, pass) => s.tcc('card', { try() {}, confirm: pass, cancel() {} })],
]

describe.each(inThisRun(storeKinds))('a saga on %s', (kind) => {
  // Two things prevent a repeat, and either is enough: the next attempt reads the step's row first, and its insert
  // would conflict with that row.
  it('does not repeat a transaction whose reply to COMMIT was lost', async () => {
    const { hf, effects } = await freshShop(kind)
    onTestFinished(() => failpoints.reset())
    let calls = 0
    const order = hf.saga('order', (s) =>
      s.transaction(
        'charge',
        async (tx) => {
          await record(tx, 'charge')
          if (++calls === 1) failpoints.arm('store.commit.after', 'throw', { times: 1 })
        },
        { retry: retry(2) },
      ),
    )
    await hf.worker([order]).start()
    await order.run()
    expect(await effects()).toEqual(['charge'])
  })

  it('repeats an uncompensated transaction in a retry only if the operator lists it in acceptRepeats', async () => {
    const { hf, effects } = await freshShop(kind)
    const order = hf.saga('order', async (s) => {
      await s.transaction('charge', (tx) => record(tx, 'charge'))
      await s.step('ship', () => refuse())
    })
    const worker = hf.worker([order])
    const { id } = await order.start(hf)
    await worker.drain()
    const again = { action: 'work.retry', filter: { ids: [id] }, from: 'charge' } as const
    expect((await createAdmin(hf).run({ ...again, acceptRepeats: ['ship'] }, ADA)).ids).toEqual([])
    await createAdmin(hf).run({ ...again, acceptRepeats: ['charge', 'ship'] }, ADA)
    await worker.drain()
    expect(await effects()).toEqual(['charge', 'charge'])
  })

  it.for(POINTS)('does not begin its %s if a cancellation commits just before', async ([name, point]) => {
    const { hf, url } = await freshShop(kind)
    onTestFinished(() => failpoints.reset())
    const inWeb = openShop(url).hf.saga('order', async () => {})
    let hasPassed = false
    const order = hf.saga('order', async (s) => {
      // Cancel just before the journal write. The worker has decided to continue by then, so only the
      // database's check can stop it.
      const cancel = async () => void (await inWeb.get(s.sagaId).cancel())
      const cancelAtNextWrite = () => failpoints.arm('work.journal.before', cancel, { times: 1 })
      await s.step('reserve', () => {})
      if (name === 'pivot') cancelAtNextWrite()
      await point(s, () => (hasPassed = true))
      if (name === 'confirmation') cancelAtNextWrite()
    })
    await hf.worker([order]).start()
    await expect(order.run()).rejects.toMatchObject({ code: 'WORK_CANCELLED' })
    expect(hasPassed).toBe(false)
  })

  it.for(POINTS)('rejects a cancellation once its %s has begun', async ([, point]) => {
    const { hf, url } = await freshShop(kind)
    const inWeb = openShop(url).hf.saga('order', async () => {})
    const answers: boolean[] = []
    const order = hf.saga('order', async (s) => {
      await point(s, async () => answers.push(await inWeb.get(s.sagaId).cancel()))
    })
    await order.start(hf)
    await hf.worker([order]).drain()
    expect(answers).toEqual([false])
  })

  it('can be abandoned after its pivot, without any worker', async () => {
    const { hf } = await freshShop(kind)
    const order = hf.saga('order', async (s) => (await s.pivot('charge', () => {})).receive('never'))
    const handle = await order.start(hf)
    await hf.worker([order]).drain()
    await createAdmin(hf).run({ action: 'work.abandon', filter: { ids: [handle.id] }, acceptRisk: true }, ADA)
    expect(await handle.state()).toBe('cancelled')
  })
})
