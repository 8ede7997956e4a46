/**
 * Follows "Restore one service" in docs/failures/lost-commits.md.
 * @module-tag slow
 */
import { randomUUID } from 'node:crypto'
import { jetstream } from '@nats-io/jetstream'
import { connect, headers } from '@nats-io/transport-node'
import { natsBroker } from 'holdfast/nats'
import * as v from 'valibot'
import { expect, it, onTestFinished } from 'vitest'
import { describeWith, natsServer } from '#support/servers'
import { openSqlite } from '#support/sqlite'
import { emptyAddress, freshShop, openShop, record } from '../../../api/messages/shop.ts'

const untilJobsHaveFinished = ({ hf }: ReturnType<typeof openShop>) =>
  expect
    .poll(() => hf.transaction((tx) => tx.query("select id from holdfast_work where state <> 'completed'")))
    .toEqual([])

describeWith(await natsServer(), 'NATS', (servers) => {
  it('a service that was restored from a backup handles its lost events again, without repeating effects in another service', async () => {
    const connection = await connect({ servers })
    onTestFinished(() => connection.close())
    // The server forgets ids at once, so that only the inbox can recognize a duplicate.
    const broker = () =>
      natsBroker(
        { jetstream: jetstream(connection), headers },
        { createTopics: true, deduplicationRetentionMs: 100 },
      )
    const suffix = randomUUID()
    function open(url: string) {
      const service = openShop(url, { broker })
      const topic = (name: string) =>
        service.hf.topic(`${name}-${suffix}`, { events: { done: v.string() }, key: () => 'one' })
      return { ...service, sales: topic('sales'), parcels: topic('parcels') }
    }
    /** The orders that a payment provider was asked to charge, by idempotency key. */
    const charges = new Map<string, string>()
    let requests = 0
    async function startStock(url: string) {
      const stock = open(url)
      const charge = stock.hf.job('charge', ({ order, key }: { order: string; key: string }) => {
        charges.set(key, order)
        requests += 1
      })
      const shipping = stock.sales.consumer('shipping', {
        async done(tx, order, { idempotencyKey }) {
          await charge.start(tx, { order, key: idempotencyKey })
          await record(tx, order)
          await stock.parcels.publish(tx, 'done', order, { id: `${order}/shipped` })
        },
      })
      await stock.hf.worker([shipping, charge]).start()
      return stock
    }
    const shop = open((await freshShop('sqlite')).url)
    await shop.hf.worker([shop.parcels.consumer('tracking', { done: record })]).start()
    async function sell(order: string): Promise<void> {
      await shop.sales.publish(shop.hf, 'done', order, { id: `${order}/sold` })
      await expect.poll(shop.effects).toContain(order)
    }

    const stock = await startStock((await freshShop('sqlite')).url)
    await sell('kept')
    await untilJobsHaveFinished(stock)
    const backup = await emptyAddress('sqlite')
    const file = openSqlite(stock.url.slice('sqlite:'.length))
    file.exec(`vacuum into '${backup.slice('sqlite:'.length)}'`)
    file.close()
    await sell('lost')
    await untilJobsHaveFinished(stock)
    await stock.hf.close()

    const restored = await startStock(backup)
    await sell('new')
    for (const { effects } of [restored, shop]) expect(await effects()).toEqual(['kept', 'lost', 'new'])
    await untilJobsHaveFinished(restored)
    expect({ requests, charged: [...charges.values()] }).toEqual({
      requests: 4,
      charged: ['kept', 'lost', 'new'],
    })
  })
})
