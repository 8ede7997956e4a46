/** A saga's command and its compensation, with handlers that are not wrapped in `sagaHandler`. */
import { describe, expect, it } from 'vitest'
import { z } from 'zod'
import { inThisRun, storeKinds } from '#support/stores'
import { until } from '#support/wait'
import { createAdmin } from '../../src/api/entries/admin.ts'
import { type OwnTransaction, sagaHandler, type WorkDefinition } from '../../src/index.ts'
import { freshShop, record } from '../api/messages/shop.ts'

const ANN = { actor: 'ann' }

describe.each(inThisRun(storeKinds))('on %s', (kind) => {
  async function open(refundsOn: string) {
    const shop = await freshShop(kind)
    const { hf } = shop
    const definition = { events: { charge: z.string(), refund: z.string() }, key: String }
    const [payments, refunds] = [hf.topic('payments', definition), hf.topic(refundsOn, definition)]
    const checkout = hf.saga('checkout', async (s, card: string) => {
      await s.message('charge', payments, 'charge', card, {
        compensate: { topic: refunds, type: 'refund', data: card },
      })
      await s.receive('packed')
    })
    const declined = new Set(['empty'])
    function charge(tx: OwnTransaction, card: string) {
      if (declined.has(card)) throw Object.assign(new Error('declined'), { final: true })
      return record(tx, `charge ${card}`)
    }
    const refund = (tx: OwnTransaction, card: string) => record(tx, `refund ${card}`)
    type Wrap = (
      handler: typeof charge,
    ) => (...given: Parameters<ReturnType<typeof sagaHandler<OwnTransaction, string>>>) => unknown
    const bankWith = (wrap: Wrap): WorkDefinition[] =>
      refundsOn === 'payments'
        ? [payments.consumer('bank', { charge: wrap(charge), refund: wrap(refund) })]
        : [
            payments.consumer('bank', { charge: wrap(charge) }),
            refunds.consumer('refunder', { refund: wrap(refund) }),
          ]
    const drain = (work: WorkDefinition[]) => hf.worker([checkout, ...work]).drain()
    async function order(card: string, work: WorkDefinition[]) {
      const handle = await checkout.start(hf, card)
      await drain(work)
      return handle
    }
    const [bank, admin] = [bankWith((handler) => handler), createAdmin(hf)]
    const dead = async () => (await admin.deadLetters())?.items ?? []
    return { ...shop, payments, refunds, declined, bank, bankWith, admin, dead, drain, order }
  }

  describe.each(['payments', 'refunds'])('with compensations on the topic %s', (refundsOn) => {
    const retryAll = { action: 'dead-letters.retry', filter: { all: true } } as const

    it('refunds a declined card only after an operator has got its charge through', async () => {
      const { bank, order, drain, effects, declined, admin, dead } = await open(refundsOn)
      for (const card of ['empty', 'good']) {
        await (await order(card, bank)).cancel()
        await drain(bank)
      }
      expect([await effects(), (await dead()).length]).toEqual([['charge good', 'refund good'], 2])
      declined.clear()
      for (let round = 0; round < 2; round++) {
        await admin.run(retryAll, ANN)
        await drain(bank)
      }
      expect((await effects()).slice(2)).toEqual(['charge empty', 'refund empty'])
    })

    it('does not refund a charge whose dead letter was purged', async () => {
      const { bank, order, drain, effects, admin, dead } = await open(refundsOn)
      const handle = await order('empty', bank)
      await admin.run({ action: 'dead-letters.purge', filter: { all: true } }, ANN)
      await handle.cancel()
      await drain(bank)
      expect([await effects(), (await dead()).length]).toEqual([[], 1])
    })

    it('refunds an earlier charge after one deploy has wrapped both handlers', async () => {
      const { hf, bank, bankWith, order, drain, effects } = await open(refundsOn)
      for (const card of ['good', 'empty'])
        await order(card, bank).then(async (handle) => {
          await handle.cancel()
          await drain(bankWith((handler) => sagaHandler(hf, handler)))
        })
      expect(await effects()).toEqual(['charge good', 'refund good'])
    })

    it('refunds through a barrier behind middleware', async () => {
      const { hf, bankWith, order, drain, effects } = await open(refundsOn)
      const bank = bankWith(
        (handler) =>
          (...given) =>
            sagaHandler(hf, handler)(...given),
      )
      await (await order('good', bank)).cancel()
      await drain(bank)
      expect(await effects()).toEqual(['charge good', 'refund good'])
    })
  })

  it('holds a compensation while its command is still queued for another consumer', async () => {
    const { hf, bank, order, drain, effects, admin } = await open('refunds')
    await drain(bank)
    await (await order('good', [])).cancel()
    await drain([])
    await hf.worker(bank.slice(1)).start()
    const parked = async () => (await admin.messages({ filter: { state: 'parked' } }))?.items ?? []
    await until(async () => (await parked()).length + (await effects()).length > 0)
    await hf.worker(bank.slice(0, 1)).start()
    await until(async () => (await effects()).length === 2)
    expect(await effects()).toEqual(['charge good', 'refund good'])
  })

  it('still shows a compensation to observers, and to a consumer that never got its command', async () => {
    const { payments, bank, order, drain, effects } = await open('payments')
    const refund = (name: string) => (tx: OwnTransaction) => record(tx, name)
    const late = payments.consumer('late', { charge() {}, refund: refund('late') }, { from: 'latest' })
    const observers = [
      payments.consumer('audit', { charge() {}, refund: refund('audit') }),
      payments.consumer('mail', { refund: refund('mail') }),
    ]
    const handle = await order('empty', [...bank, ...observers])
    await drain([late])
    await handle.cancel()
    await drain([...bank, ...observers, late])
    expect((await effects()).sort()).toEqual(['audit', 'late', 'mail'])
  })
})
