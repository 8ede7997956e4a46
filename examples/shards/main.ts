/** One shop on two stores. It uses SQLite files, so it needs no server; PostgreSQL only changes the addresses. */
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { holdfast, sql } from 'holdfast'
import { createShards } from 'holdfast/shards'
import { z } from 'zod'

const folder = mkdtempSync(join(tmpdir(), 'holdfast-shards-'))
const stores = { eu: holdfast(`sqlite:${folder}/eu.db`), us: holdfast(`sqlite:${folder}/us.db`) }
const Order = z.object({ id: z.string(), customer: z.string() })

const shards = createShards({ stores, storeOf: (customer) => customer.slice(0, 2), home: 'eu' }, (hf) => {
  const orders = hf.topic('orders', { events: { placed: Order }, key: (order) => order.customer })
  const billing = orders.consumer('billing', {
    placed: (tx, order) => tx.execute(sql`insert into invoices values (${order.customer})`),
  })
  return { orders, work: [billing] }
})
await shards.migrate()
for (const { hf } of await shards.all())
  await hf.transaction((tx) => tx.execute('create table invoices (customer text)'))

// Ada's request arrives twice.
for (const customer of ['eu-ada', 'us-grace', 'eu-ada', 'eu-edsger']) {
  const { hf, orders } = await shards.of(customer)
  await hf.once({ scope: customer, idempotencyKey: 'first' }, (tx) =>
    orders.publish(tx, 'placed', { id: 'first', customer }),
  )
}
await shards.worker().drain()

for (const { name, hf } of await shards.all()) {
  const invoices = await hf.transaction((tx) => tx.query('select customer from invoices order by 1'))
  console.log(`invoices in ${name}: ${invoices.map(({ customer }) => customer).join(', ')}`)
}
console.log('\nRead next: examples/shards/main.ts')
await shards.close()
rmSync(folder, { recursive: true })
