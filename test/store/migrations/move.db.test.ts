/** Logical replication copies rows, but not sequences. */

import { memoryBroker } from 'holdfast/testing'
import pg from 'pg'
import * as v from 'valibot'
import { expect, it } from 'vitest'
import { freshHoldfast } from '#support/fresh-holdfast'
import { until } from '#support/wait'
import { holdfast } from '../../cli/run.ts'

it('after a database move has reset the sequences, signals keep their order, and doctor prints SQL that repairs the sequences for events', async () => {
  await using db = await freshHoldfast('postgres')
  const { hf } = db
  const orders = hf.topic('orders', { events: { paid: v.number() }, key: () => 'k' })
  const publish = (n: number) =>
    hf.transaction(async (tx) => {
      for (const delayMs of [0, 3_600_000]) await orders.publish(tx, 'paid', n, { delayMs })
    })
  const votes = hf.saga('votes', async (s) => [
    await s.receive('n'),
    await s.receive('n'),
    await s.receive('n'),
  ])
  const [counted, cancelled] = [await votes.start(hf, undefined), await votes.start(hf, undefined)]
  for (const n of [1, 2]) await counted.signal('n', n)
  await publish(1)

  await db.query("select setval(oid, 1, false) from pg_class where relkind = 'S'")
  await db.query('update holdfast.holdfast_work_signal set number = number + 60000000') // the old clock was ahead
  expect([await counted.signal('n', 3), await cancelled.cancel()]).toEqual([true, true])

  const remedies = async () =>
    (await holdfast(['doctor', '--store', db.url])).out.match(/select setval.*/g) ?? []
  const printed = await remedies()
  expect(printed).toHaveLength(2)
  for (const remedy of printed) await db.query(remedy)
  expect(await remedies()).toEqual([])
  await publish(2)
  const seen: number[] = []
  await hf.worker([votes, orders.consumer('c', { paid: (_tx, n) => seen.push(n) })]).drain()
  expect([await counted.result(), await cancelled.state(), seen]).toEqual([[1, 2, 3], 'cancelled', [1, 2]])
})

it.each(['outbox', 'outbox_parked'])(
  'after a database move has reset the sequences, events keep their order without a repair if one is waiting in %s',
  async (table) => {
    await using db = await freshHoldfast('postgres', { broker: () => memoryBroker() })
    const { hf } = db
    const orders = hf.topic('orders', { events: { paid: v.number() }, key: () => 'k' })
    const publish = (n: number) =>
      hf.transaction(async (tx) => {
        for (const delayMs of [3_600_000, 0]) await orders.publish(tx, 'paid', n, { delayMs })
      })
    for (const n of [1, 2, 3]) await publish(n)
    const columns = 'name, partition_no, published_at_ms, topic, message_key, payload, headers'
    if (table === 'outbox_parked')
      await db.query(`with refused as (delete from holdfast.holdfast_outbox returning *),
      queued as (insert into holdfast.holdfast_outbox_key_queue select distinct 'key/k', name, partition_no, 0 from refused)
      insert into holdfast.holdfast_outbox_parked (key_queue, attempts, sequence, message_id, ${columns})
      select 'key/k', 1, sequence, message_id, ${columns} from refused`)
    await db.query("select setval(oid, 1, false) from pg_class where relkind = 'S'")

    // The first writer uses plain SQL, and the others do not wait for its transaction.
    const first = new pg.Client(db.url)
    await first.connect()
    try {
      await first.query(`begin; insert into holdfast.holdfast_outbox (message_id, ${columns})
      select 'by hand', ${columns} from holdfast.holdfast_${table} order by sequence desc limit 1`)
      await Promise.all([4, 4, 4].map(publish))
      await first.query('commit')
    } finally {
      await first.end()
    }
    const seen: number[] = []
    await hf.worker([orders.consumer('c', { paid: (_tx, n) => seen.push(n) })]).start()
    await until(() => seen.length === 7)
    expect(seen).toEqual([1, 2, 3, 3, 4, 4, 4])
  },
)
