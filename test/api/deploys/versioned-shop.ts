/** Two versions of one shop. Version 2 adds a step, moves the schedule and renames the consumer. */
import * as v from 'valibot'
import { holdfast, type OwnTransaction, sql } from '../../../src/index.ts'

export function versionedShop(url: string, version: number) {
  const hf = holdfast(url)
  const record = (tx: OwnTransaction, what: string) =>
    tx.execute(sql`insert into effect (what) values (${what})`)
  const orders = hf.topic('orders', { events: { paid: v.string() }, key: (id) => id })
  const checkout = hf.saga('checkout', async (s, id: string) => {
    await s.transaction('charge', async (tx) => {
      await record(tx, `charge ${id}`)
      await orders.publish(tx, 'paid', id)
    })
    if (version === 2 && s.patched('fraud')) await s.transaction('check', (tx) => record(tx, `check ${id}`))
    if (id === 'preorder') await s.receive('in stock')
    await s.sleep('pack', 1_000)
    await s.transaction('ship', (tx) => record(tx, `ship ${id}`))
  })
  const points = orders.consumer(version === 2 ? 'loyalty' : 'points', {
    paid: (tx, id) => record(tx, `points ${id}`),
  })
  const report = hf.cron('report', `${version % 2}-59/2 * * * * *`, (tx, tick) =>
    record(tx, `tick ${tick.getTime()}`),
  )
  return { hf, checkout, worker: hf.worker([checkout, points, report]) }
}
