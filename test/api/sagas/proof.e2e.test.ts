/** A saga reports that it was compensated only if its effects were reversed. */

import { describe, expect, it } from 'vitest'
import { inThisRun, storeKinds } from '#support/stores'
import { createAdmin } from '../../../src/api/entries/admin.ts'
import { sagaStep } from '../../../src/api/entries/http.ts'
import { advance } from '../../../src/api/entries/testing.ts'
import { failpoints } from '../../../src/api/testing/index.ts'
import type { Holdfast, OwnTransaction, SagaContext } from '../../../src/index.ts'
import { freshShop, record } from '../messages/shop.ts'

const charge = (s: SagaContext, what: string) =>
  s.transaction('charge', (tx) => record(tx, `charge ${what}`), {
    compensate: (tx) => record(tx, `refund ${what}`),
  })
const forget = (hf: Holdfast<OwnTransaction>, kind: string) =>
  hf.transaction((tx) =>
    tx.execute(`delete from ${kind === 'postgres' ? 'holdfast.' : ''}holdfast_idempotency_record`),
  )

describe.each(inThisRun(storeKinds))('compensation on %s', (kind) => {
  it('undoes completed children and grandchildren, even after their own retention has expired', async () => {
    const { hf, effects } = await freshShop(kind)
    const brief = { retentionMs: 600_000 }
    const fee = hf.saga('fee', (s) => charge(s, 'fee'), brief)
    const payment = hf.saga(
      'payment',
      (s) => charge(s, 'card').then(() => s.child('fee', fee, undefined)),
      brief,
    )
    const order = hf.saga(
      'order',
      async (s) => {
        await s.child('pay', payment, undefined)
        await s.sleep('wait for stock', 3_600_000)
        throw new Error('sold out')
      },
      brief,
    )
    const worker = hf.worker([order, payment, fee])
    const handle = await order.start(hf, undefined, { id: 'a' })
    await advance(worker, 1_800_000)
    await advance(worker, 1_800_000)
    await expect(handle.result()).rejects.toMatchObject({ code: 'WORK_FAILED' })
    expect(await effects()).toEqual(['charge card', 'charge fee', 'refund fee', 'refund card'])
    expect(await payment.get('a/pay').state()).toBe('cancelled')
  })

  it.each([
    ['is skipped with `compensate: false`', false, false, 'WORK_FAILED', []],
    [
      "calls the `compensate` function, if one is given, instead of undoing the child's steps",
      'function',
      true,
      'WORK_FAILED',
      ['voucher'],
    ],
    ['makes the parent stuck if the child has passed its pivot', true, true, 'WORK_STUCK', []],
  ] as const)('of a completed child %s', async (_, option, hasPivot, code, after) => {
    const { hf, effects } = await freshShop(kind)
    const payment = hf.saga('payment', async (s) => {
      await charge(s, 'card')
      if (hasPivot) await s.pivot('capture', () => 1)
    })
    const compensate = option === 'function' ? () => hf.transaction((tx) => record(tx, 'voucher')) : option
    const order = hf.saga('order', async (s) => {
      await s.child('pay', payment, undefined, { compensate })
      throw new Error('sold out')
    })
    await hf.worker([order, payment]).start()
    await expect(order.run(undefined)).rejects.toMatchObject({ code })
    expect(await effects()).toEqual(['charge card', ...after])
  })

  it.each(['http', 'transaction'])(
    'is stuck, even after a retry, if the barrier has lost the record of a step (%s)',
    async (call) => {
      const [{ hf }, bank] = [await freshShop(kind), await freshShop(kind)]
      const [work, compensate] = [
        (tx: OwnTransaction) => record(tx, 'charge'),
        (tx: OwnTransaction) => record(tx, 'refund'),
      ]
      const route = sagaStep(bank.hf, { do: work, compensate })
      const fetch = ((url: string, init: RequestInit) =>
        route(new Request(url, init))) as typeof globalThis.fetch
      const trip = hf.saga('trip', async (s) => {
        if (call === 'http') await s.http('pay', { url: 'http://bank.test', fetch, compensate: true })
        else await s.transaction('pay', work, { on: bank.hf, compensate })
        await s.receive('departure')
      })
      const handle = await trip.start(hf, undefined, { id: 'trip-Łódź-7' })
      const worker = hf.worker([trip])
      await worker.drain({ timeoutMs: 5_000 })
      await forget(bank.hf, kind)
      await handle.cancel()
      for (let i = 0; i < 2; i++) {
        if (i > 0)
          await createAdmin(hf).run({ action: 'work.retry', filter: { ids: [handle.id] } }, { actor: 'test' })
        await worker.drain()
        await expect(handle.result()).rejects.toThrow('no record that the step succeeded')
        expect(await handle.state()).toBe('stuck')
      }
      expect(await bank.effects()).toEqual(['charge'])
    },
  )

  it("receives the result that the other database has stored, even if the saga never learned the step's outcome", async ({
    onTestFinished,
  }) => {
    const [{ hf }, bank] = [await freshShop(kind), await freshShop(kind)]
    onTestFinished(() => failpoints.reset())
    const trip = hf.saga('trip', (s) =>
      s.transaction(
        'pay',
        () => {
          failpoints.arm('work.step.after', () => {
            failpoints.reset()
            throw new Error('the reply is lost')
          })
          return 'payment-7'
        },
        {
          on: bank.hf,
          retry: { maxAttempts: 1 },
          compensate: (tx, { result }) => record(tx, `refund ${result}`),
        },
      ),
    )
    await hf.worker([trip]).start()
    await expect(trip.run(undefined)).rejects.toMatchObject({ code: 'WORK_FAILED' })
    expect(await bank.effects()).toEqual(['refund payment-7'])
  })
})
