import { describe, expect, it } from 'vitest'
import { inThisRun, storeKinds } from '#support/stores'
import { freshShop, Order, record } from './shop.ts'

const placed = { id: 'm1', value: JSON.stringify({ type: 'placed', data: { id: 'a', n: 5 } }) }

describe.each(inThisRun(storeKinds))('consumer.handle on %s', (kind) => {
  it('runs the handler once for all copies of a record, even if they arrive together', async () => {
    const { orders, effects } = await freshShop(kind)
    const ledger = orders.consumer('ledger', { placed: (tx, { n }) => record(tx, `${n}`) })
    await Promise.all(Array.from({ length: 8 }, () => ledger.handle(placed)))
    await ledger.handle(placed)
    expect(await effects()).toEqual(['5'])
  })

  it('handles a record again after a rollback', async () => {
    const { orders, effects } = await freshShop(kind)
    const failing = orders.consumer('ledger', {
      async placed(tx) {
        await record(tx, 'lost')
        throw new Error('no')
      },
    })
    await expect(failing.handle(placed)).rejects.toThrow('no')
    await orders.consumer('ledger', { placed: (tx) => record(tx, 'kept') }).handle(placed)
    expect(await effects()).toEqual(['kept'])
  })

  it('detects duplicates separately for each consumer and topic', async () => {
    const { hf, orders, effects } = await freshShop(kind)
    const returns = hf.topic('returns', { events: { placed: Order }, key: (order) => order.id })
    for (const [topic, name] of [
      [orders, 'ledger'],
      [orders, 'mailer'],
      [returns, 'ledger'],
      [returns, 'ledger'],
    ] as const)
      await topic.consumer(name, { placed: (tx) => record(tx, `${topic.name}/${name}`) }).handle(placed)
    expect(await effects()).toEqual(['orders/ledger', 'orders/mailer', 'returns/ledger'])
  })

  it('rejects a value that is not JSON or is too long', async () => {
    const { hf, effects } = await freshShop(kind)
    const small = hf.topic('small', { events: { placed: Order }, key: () => 'k', maxPayloadBytes: 100 })
    const ledger = small.consumer('ledger', { placed: (tx) => record(tx, 'handled') })
    for (const value of ['{"a":', placed.value.replace('"a"', `"${'x'.repeat(100)}"`)])
      await expect(ledger.handle({ id: 'm1', value })).rejects.toMatchObject({ code: 'MESSAGE_INVALID' })
    expect(await effects()).toEqual([])
  })
})
