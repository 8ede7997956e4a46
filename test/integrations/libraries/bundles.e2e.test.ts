/** The guards in minified bundles. The project `bundled` runs the whole contract in this way. */
import { silentLog } from 'holdfast'
import { expect, it } from 'vitest'
import { z } from 'zod'
import type { Foreign } from '#support/foreign'
import { bundled, otherCopy } from './bundle.ts'
import { connect, createTables, freshPlace, type Setup } from './setups.ts'

const PG: Setup = { version: 'root', name: 'pg', driver: 'pg' }
const EVENTS = { events: { paid: z.number() }, key: String }

it('a bundled copy of Holdfast detects the Kysely dialect, and rejects statements after their transaction has ended', async () => {
  const { holdfast, Kysely, PostgresDialect } = await bundled<Foreign>(
    "export { holdfast } from 'holdfast/kysely'; export { Kysely, PostgresDialect } from 'kysely'",
  )
  await using place = await freshPlace(PG)
  await using on = await connect(PG, place.at, 2)
  await createTables(on)
  const pool = on.db.root
  const hf = holdfast(new Kysely({ dialect: new PostgresDialect({ pool }) }), { pool, log: silentLog })
  let late: Foreign
  const failed = hf.transaction((tx: Foreign) => {
    late = tx.insertInto('marks').values({ name: 'late' })
    throw new Error('fraud')
  })
  await expect(failed).rejects.toThrow('fraud')
  await expect(late.execute()).rejects.toMatchObject({ code: 'TRANSACTION_STATE' })
  expect(await on.marks()).toEqual([])
  await hf.close()
})

it('two copies of Holdfast share one query wrapper per connection, and an incompatible copy is rejected', async () => {
  await using place = await freshPlace(PG)
  await using on = await connect(PG, place.at, 1)
  await createTables(on)
  const { db, hf } = on
  const other = db.connect(on.options, await otherCopy())
  const [mine, theirs] = [hf.topic('orders', EVENTS), other.topic('orders', EVENTS)]
  const guards = new Set<unknown>()
  for (const topic of [mine, theirs, mine, theirs])
    await db.transaction((client) => {
      void topic.publish(client, 'paid', 1)
      guards.add(client.query)
    })
  expect(guards.size).toBe(1)
  expect(await on.read('select 1 from holdfast.holdfast_outbox')).toHaveLength(4)

  await expect(hf.transaction(() => other.transaction(() => {}))).rejects.toThrow(
    'a transaction is already open',
  )
  await expect(hf.transaction((tx) => theirs.publish(tx, 'paid', 1))).rejects.toThrow('another holdfast()')

  const ofNextVersion = db.transaction((client) => {
    client.query = Object.assign(client.query.bind(client), {
      [Symbol.for('holdfast.guards.protocol')]: '99.0.0',
    })
    return mine.publish(client, 'paid', 1)
  })
  await expect(ofNextVersion).rejects.toMatchObject({ code: 'UNSUPPORTED' })
  await other.close()
})
