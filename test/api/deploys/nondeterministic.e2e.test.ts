/** A saga draws a random id between its steps, and is replayed after it has charged the card. */
import { randomUUID } from 'node:crypto'
import type { SagaContext } from 'holdfast'
import { createAdmin } from 'holdfast/admin'
import { sagaStep } from 'holdfast/http'
import { advance } from 'holdfast/testing'
import { describe, expect, it } from 'vitest'
import { type StoreKind, storeKinds } from '#support/stores'
import { holdfast } from '../../cli/run.ts'
import { HOUR, loggedShop } from '../endings/shop.ts'
import { openShop, record } from '../messages/shop.ts'

/** The stock service is down until the saga has been replayed. */
async function strandChargedOrder(kind: StoreKind, { hasVoucher = false } = {}) {
  const shop = await loggedShop(kind)
  const { hf, url } = shop
  const charge = sagaStep(hf, { do: (tx) => record(tx, 'charge'), compensate: (tx) => record(tx, 'refund') })
  const reserve = sagaStep(hf, { do: (tx) => record(tx, 'reserve'), compensate() {} })
  let isStockDown = true
  const fetch: typeof globalThis.fetch = async (address, init) => {
    if (String(address).endsWith('/charge')) return charge(new Request(address, init))
    return isStockDown ? new Response(null, { status: 503 }) : reserve(new Request(address, init))
  }
  const deploy = (on: typeof hf, newId: (s: Pick<SagaContext<unknown>, 'id'>) => string) =>
    on.saga('checkout', async (s) => {
      if (hasVoucher)
        await s.transaction('voucher', (tx) => record(tx, 'redeem'), {
          compensate: (tx) => record(tx, 'restore'),
        })
      const input = { paymentId: newId(s) }
      await s.http('charge', { url: 'http://127.0.0.1/charge', fetch, input, compensate: true })
      await s.http('reserve', { url: 'http://127.0.0.1/reserve', fetch, input: {}, compensate: true })
    })
  const checkout = deploy(hf, () => randomUUID())
  const order = await checkout.start(hf, undefined, { id: 'order-17' })
  await advance(hf.worker([checkout]), HOUR)
  isStockDown = false
  const fixed = openShop(url).hf
  return {
    ...shop,
    order,
    fixedWorker: fixed.worker([deploy(fixed, (s) => s.id())]),
    refundByHand: () => hf.transaction((tx) => record(tx, 'refund')),
    cli: async (...words: string[]) =>
      (await holdfast([...words, '--store', url])).out.replaceAll(/\s+/g, ' '),
  }
}

describe.each(storeKinds)('a saga that is not deterministic on %s', (kind) => {
  it('is reported with the input that differs, and with both possible causes', async () => {
    const { hf, cli, warningsWith } = await strandChargedOrder(kind)
    const admin = createAdmin(hf)
    const reports = {
      log: warningsWith('journal').join(),
      status: await cli('status'),
      show: await cli('sagas', 'show', 'order-17'),
      "the studio's overview": JSON.stringify((await admin.overview()).warnings),
      "the studio's page of the saga": (await admin.workItem('order-17'))?.why,
    }
    for (const [where, report] of Object.entries(reports))
      for (const words of ['with a different input', 'deploy', 'deterministic', 's.id()', 's.now()'])
        expect(report, where).toContain(words)
  })

  it('completes with one more charge than refunds if it is rerun as Troubleshooting says', async () => {
    const { cli, order, fixedWorker, refundByHand, effects } = await strandChargedOrder(kind)
    await advance(fixedWorker, HOUR)
    expect([await order.state(), await effects()]).toEqual(['waiting', ['charge']])

    const retry = ['sagas', 'retry', 'order-17', '--from', 'charge']
    expect(await cli(...retry, '--dry-run')).toContain('"charge", "reserve"')
    await refundByHand()
    await cli(...retry, '--accept-repeat', 'charge', '--accept-repeat', 'reserve')
    await advance(fixedWorker, HOUR)
    expect([await order.state(), await effects()]).toEqual([
      'completed',
      ['charge', 'refund', 'charge', 'reserve'],
    ])
  })

  it('warns that a cancellation compensates nothing yet, unlike for a healthy saga', async () => {
    const { hf, cli } = await strandChargedOrder(kind)
    await hf.saga('delivery', (s) => s.receive('delivered')).start(hf, undefined, { id: 'order-18' })
    const warning = 'order-17: waits for matching code, so nothing is compensated'
    expect(await cli('sagas', 'cancel', 'order-17', '--dry-run')).toContain(warning)
    expect(await cli('sagas', 'cancel', 'order-18')).not.toContain('matching code')
    expect(await cli('sagas', 'cancel', 'order-17')).toContain(warning)
  })

  it('warns that a cancellation compensates nothing yet if a child waits for matching code', async () => {
    const { hf, cli } = await strandChargedOrder(kind)
    const undone: string[] = []
    const payment = hf.saga('payment', async (s) => {
      await s.step('charge', randomUUID(), () => {}, { compensate: () => void undone.push('charge') })
      await s.sleep('settle', HOUR / 2)
    })
    const trip = hf.saga('trip', async (s) => {
      await s.step('book', () => {}, { compensate: () => void undone.push('book') })
      await s.child('pay', payment, undefined)
    })
    await trip.start(hf, undefined, { id: 'trip-1' })
    const worker = hf.worker([trip, payment])
    await advance(worker, HOUR)
    expect(await cli('sagas', 'cancel', 'trip-1')).toMatch(/trip-1: its child \S+ waits for matching code/)
    await advance(worker, HOUR)
    expect(undone).toEqual([])
  })

  it('compensates the earlier steps, and repeats none, if it is given up as Troubleshooting says', async () => {
    const { cli, order, fixedWorker, refundByHand, effects } = await strandChargedOrder(kind, {
      hasVoucher: true,
    })
    const retry = ['sagas', 'retry', 'order-17', '--from', 'charge']
    await refundByHand()
    await cli('sagas', 'cancel', 'order-17')
    await advance(fixedWorker, HOUR)
    await cli(...retry, '--accept-repeat', 'charge', '--accept-repeat', 'reserve')
    await advance(fixedWorker, HOUR)
    expect([await order.state(), await effects()]).toEqual([
      'cancelled',
      ['redeem', 'charge', 'refund', 'restore'],
    ])
  })

  it.each([
    { way: 'abandoned', commands: [['abandon', '--accept-risk']] },
    { way: 'abandoned after a cancellation', commands: [['cancel'], ['abandon', '--accept-risk']] },
    {
      way: 'rerun after a cancellation',
      commands: [
        ['cancel'],
        ['retry', '--from', 'charge', '--accept-repeat', 'charge', '--accept-repeat', 'reserve'],
      ],
    },
  ])('is refunded only by hand if it is $way', async ({ commands }) => {
    const { cli, order, fixedWorker, refundByHand, effects } = await strandChargedOrder(kind)
    await refundByHand()
    for (const command of commands) {
      await cli('sagas', ...command, 'order-17')
      await advance(fixedWorker, HOUR)
    }
    expect([await order.state(), await effects()]).toEqual(['cancelled', ['charge', 'refund']])
  })
})
