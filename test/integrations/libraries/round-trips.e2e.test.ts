/** Counts the replies on the connections of transactions, from which the adapters also learn their state. */
import { expect, it, vi } from 'vitest'
import { z } from 'zod'
import type { Foreign } from '#support/foreign'
import { loader } from './libraries.ts'
import { connect, createTables, freshPlace, setups } from './setups.ts'

const onPg = setups.filter(({ driver, name }) => driver === 'pg' && name !== 'custom')

it.each(onPg)('$version $name checks its transactions without an extra round trip', async (setup) => {
  await using place = await freshPlace(setup)
  using replies = vi.spyOn(loader(setup.version)('pg').Connection.prototype, 'emit')
  await using on = await connect(setup, place.at, 4)
  await createTables(on)
  const { hf, db } = on
  const topic = hf.topic('t', { events: { sent: z.number() }, key: () => 'k' })
  async function insert(tx: Foreign, id: number): Promise<void> {
    // TypeORM's `save` would read the row first.
    await (/^(pg|typeorm)/.test(setup.name)
      ? tx.query('insert into item (id) values ($1)', [id])
      : db.insert(tx, id))
  }
  const worker = hf.worker([topic.consumer('c', { sent: (tx, id) => insert(tx, -id) })])
  for (let id = 1; id <= 30; id++)
    await hf.transaction((tx) => insert(tx, id).then(() => topic.publish(tx, 'sent', id)))
  const publishing = usualTrips()
  await worker.drain()
  expect([publishing, usualTrips()]).toEqual(/^(pg|drizzle)/.test(setup.name) ? [2, 2] : [4, 4])

  /**
   * Returns the median number of round trips of transactions that insert a row. The median ignores outliers,
   * such as pings and the first use of a connection.
   */
  function usualTrips(): number | undefined {
    const open = new Map<unknown, string>()
    const trips: number[] = []
    for (const [i, [event, reply]] of (replies.mock.calls as Foreign[]).entries()) {
      if (event !== 'commandComplete' && event !== 'readyForQuery') continue
      const connection = replies.mock.contexts[i]
      const seen = (open.get(connection) ?? '') + (reply.text ?? ';')
      open.set(connection, reply.status === 'I' ? '' : seen)
      if (reply.status === 'I' && /INSERT 0 1.*COMMIT/.test(seen)) trips.push(seen.split(';').length - 1)
    }
    replies.mockClear()
    return trips.sort((a, b) => a - b)[trips.length >> 1]
  }

  // Concurrent transactions must not be mistaken for each other.
  const scripts = [
    ['savepoint a', 'select 1 / 0', 'rollback to savepoint a'],
    ['select 1 / 0'],
    ['savepoint a', 'rollback and chain'],
  ]
  const run = (_: unknown, n: number) =>
    on.hf.transaction(async (tx) => {
      await on.mark(tx, `${n % 3}`)
      for (const text of scripts[n % 3] ?? []) await (async () => on.db.raw(tx, text))().catch(() => {})
    })
  const results = await Promise.allSettled(Array.from({ length: 30 }, run))
  expect(results.map(({ status }) => status === 'fulfilled')).toEqual(results.map((_, n) => n % 3 === 0))
  expect(await on.marks()).toEqual(Array(10).fill('0'))
})
