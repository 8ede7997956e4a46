/** No action takes away a message that a saga waits for, unless the operator accepts that. The saga then says why it is stuck. */
import { defineSagaReplies, replyToSaga, sagaHandler } from 'holdfast'
import { type ActionRequest, createAdmin } from 'holdfast/admin'
import { advance, memoryBroker } from 'holdfast/testing'
import { describe, expect, it } from 'vitest'
import { z } from 'zod'
import { inThisRun, storeKinds } from '#support/stores'
import { freshShop, record } from '../api/messages/shop.ts'
import { holdfast as runCommand } from '../cli/run.ts'
import { ANN } from './scene.ts'

const HOUR_MS = 3_600_000
const PURGE = { action: 'dead-letters.purge', filter: { all: true } } as const
const RISK = { isRisk: true, risks: [expect.stringMatching(/the saga "order-1" .*the reply to "ship"/)] }
const commands = { events: { ship: z.string() }, key: String }

describe.each(inThisRun(storeKinds))('on %s', (kind) => {
  /** Starts an order that is paid, and whose command fails until `fix` is called. */
  async function open({ maxAttempts = 1, reply = {} as { timeoutMs?: number } | false } = {}) {
    const shop = await freshShop(kind)
    const { hf } = shop
    const shipping = hf.topic('shipping', commands)
    const replies = defineSagaReplies(hf, 'replies')
    const checkout = hf.saga('checkout', async (s) => {
      await s.transaction('charge', (tx) => record(tx, 'charge'), {
        compensate: (tx) => record(tx, 'refund'),
      })
      await s.message(
        'ship',
        shipping,
        'ship',
        s.sagaId,
        (reply ? { reply: { on: replies, ...reply } } : {}) as never,
      )
    })
    let isFixed = false
    const ship = sagaHandler(hf, async (tx, _id: string, { replyTo }) => {
      if (!isFixed) throw new Error('the carrier is down')
      await record(tx, 'ship')
      await replyToSaga(hf, tx, replyTo, undefined)
    })
    const retry = { maxAttempts, initialDelayMs: HOUR_MS, maxDelayMs: HOUR_MS }
    const worker = () => hf.worker([checkout, replies, shipping.consumer('carrier', { ship }, { retry })])
    const order = await checkout.start(hf, undefined, { id: 'order-1' })
    await worker().drain()
    const admin = createAdmin(hf)
    async function act(request: ActionRequest) {
      const report = await admin.run(request, ANN)
      await worker().drain()
      return report
    }
    return { ...shop, admin, order, checkout, worker, act, fix: () => (isFixed = true) }
  }

  it("purges a saga's command only with consent, and then lists the saga among those that need repair", async () => {
    const { admin, url, worker, act, fix, order, effects } = await open()
    expect(await act(PURGE)).toMatchObject({ ids: [], skipped: [{ ...RISK, label: 'shipping: order-1' }] })
    const command = ['dead-letters', 'purge', '--all', '--store', url]
    expect(await runCommand(command)).toMatchObject({
      code: 1,
      out: expect.stringContaining('--accept-risk'),
    })
    expect((await runCommand([...command, '--accept-risk'])).code).toBe(0)
    await worker().drain()
    expect((await admin.work({ filter: { needsRepair: true } }))?.items).toMatchObject([
      { state: 'stuck', why: expect.stringMatching(/"ship".*an operator has purged its command/) },
    ])

    fix()
    const retry = { action: 'work.retry', filter: { ids: [order.id] } } as const
    expect(await act(retry)).toMatchObject({ ids: [], skipped: [{ repeats: ['ship'] }] })
    await act({ ...retry, acceptRepeats: ['ship'] })
    expect([await order.state(), await effects()]).toEqual(['completed', ['charge', 'ship']])
  })

  it.each([
    ['work.skip', 'completed', ['charge']],
    ['work.compensate', 'cancelled', ['charge', 'refund']],
    ['work.cancel', 'stuck', ['charge']],
  ] as const)('after %s, such a saga is %s', async (action, state, expected) => {
    const { act, order, effects } = await open()
    await act({ ...PURGE, acceptRisk: true })
    await act({ action, filter: { ids: [order.id] } })
    expect([await order.state(), await effects()]).toEqual([state, expected])
  })

  it('gives up a command only with consent, and resumes its saga if the dead letter is retried', async () => {
    const { admin, url, worker, act, fix, order, effects } = await open({ maxAttempts: 5 })
    expect(await act({ action: 'messages.give-up', filter: { key: 'order-1' } })).toMatchObject({
      ids: [],
      skipped: [RISK],
    })
    expect((await runCommand(['messages', 'give-up', '--all', '--accept-risk', '--store', url])).code).toBe(0)
    await worker().drain()
    expect(await admin.workItem(order.id)).toMatchObject({
      state: 'stuck',
      why: expect.stringContaining('given up its command'),
    })
    fix()
    await act({ action: 'dead-letters.retry', filter: { all: true }, acceptRisk: true })
    expect([await order.state(), await effects()]).toEqual(['completed', ['charge', 'ship']])
  })

  it('names the saga before the removal of a consumer, and tells it afterwards', async () => {
    const { hf, admin, checkout } = await open()
    await checkout.start(hf, undefined, { id: 'order-2' })
    await hf.worker([checkout]).drain()
    const remove = { action: 'consumers.remove', filter: { name: 'carrier' } } as const
    expect((await admin.run(remove, ANN)).skipped[0]?.reason).toMatch(/"order-1".*"order-2"/)
    await admin.run({ ...remove, acceptRisk: true }, ANN)
    await hf.worker([checkout]).drain()
    expect((await admin.work({ filter: { state: 'stuck' } }))?.total.value).toBe(2)
  })

  it('leaves a step with a timeout to that timeout', async () => {
    const { act, worker, order, effects } = await open({ reply: { timeoutMs: HOUR_MS } })
    await act({ ...PURGE, acceptRisk: true })
    await advance(worker(), 2 * HOUR_MS)
    expect([await order.state(), await effects()]).toEqual(['failed', ['charge', 'refund']])
  })

  it('needs no consent if the saga expects no reply, or has stopped waiting', async () => {
    const unawaited = await open({ reply: false })
    expect((await unawaited.act(PURGE)).ids).toHaveLength(1)
    const { act, order } = await open()
    await act({ action: 'work.cancel', filter: { ids: [order.id] } })
    expect((await act(PURGE)).ids).toHaveLength(1)
  })

  it("needs consent in a service that cannot see the saga's database", async () => {
    const shared = memoryBroker()
    const broker = () => Object.create(shared, { close: { value: async () => {} } })
    const [shop, carrier] = [await freshShop(kind, { broker }), await freshShop(kind, { broker })]
    const [shipping, replies] = [shop.hf.topic('shipping', commands), defineSagaReplies(shop.hf, 'replies')]
    const checkout = shop.hf.saga('checkout', (s) =>
      s.message('ship', shipping, 'ship', s.sagaId, { reply: { on: replies } }),
    )
    await checkout.start(shop.hf, undefined, { id: 'order-1' })
    await shop.hf.worker([checkout]).drain()
    const ship = sagaHandler(carrier.hf, () => Promise.reject(new Error('the carrier is down')))
    const consumer = carrier.hf
      .topic('shipping', commands)
      .consumer('carrier', { ship }, { retry: { maxAttempts: 1 } })
    await carrier.hf.worker([consumer]).drain()
    expect(await createAdmin(carrier.hf).run(PURGE, ANN)).toMatchObject({ ids: [], skipped: [RISK] })
  })
})
