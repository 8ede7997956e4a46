/** Pgpool-II sends every read that it can to a standby, which does not even have Holdfast's tables. */
import { holdfast, silentLog } from 'holdfast'
import { createLocks } from 'holdfast/lock'
import { createTwoPhase } from 'holdfast/two-phase'
import * as v from 'valibot'
import { afterAll, expect, it } from 'vitest'
import { startPgpool } from '#support/database/pgpool'
import type { Foreign } from '#support/foreign'
import { freshHoldfast } from '#support/fresh-holdfast'
import { connect, hasServer, setups } from '../../integrations/libraries/setups.ts'
import { databaseBehind } from './behind-pgpool.ts'
import { rowsOf } from './server.ts'

const pgpool = await startPgpool()
afterAll(pgpool.stop)

async function migratedOnPrimary() {
  const database = await databaseBehind(pgpool)
  await pgpool.pauseReplay()
  const hf = holdfast(database.direct, { log: silentLog })
  await hf.migrate().finally(() => hf.close())
  await rowsOf(database.direct, 'create table marks (name text)')
  return database
}

it.for(setups.filter(hasServer))('keeps its reads on the primary with $name on $driver', async (setup) => {
  const { url, direct } = await migratedOnPrimary()
  const warnings: unknown[] = []
  const log = { ...silentLog, warn: (...given: unknown[]) => void warnings.push(given) }
  await using connected = await connect(setup, url, undefined, { log })
  const { hf } = connected
  const mark = (name: string) => async (tx: Foreign) => void (await connected.mark(tx, name))

  const orders = hf.topic('orders', { events: { placed: v.string() }, key: String })
  const invoice = hf.job('invoice', (_: undefined, { transaction }) => transaction('book', mark('job')))
  const checkout = hf.saga('checkout', async (s) => {
    await s.transaction('charge', mark('step'))
    await s.receive('packed')
  })
  await hf.worker([invoice, checkout, orders.consumer('billing', { placed: mark('handler') })]).start()
  await hf.transaction((tx) => orders.publish(tx, 'placed', 'o-1'))
  await (await invoice.start(hf)).result()
  const order = await checkout.start(hf)
  await order.signal('packed')
  await order.result()
  for (const _ of [1, 2]) await hf.once({ scope: 'test', idempotencyKey: 'k' }, mark('once'))
  await using locks = createLocks(hf)
  await locks.withLock('stock', () => hf.transaction(mark('lock')))

  await expect
    .poll(async () => (await rowsOf(direct, 'select name from marks order by name')).map(({ name }) => name))
    .toEqual(['handler', 'job', 'lock', 'once', 'step'])
  expect(await order.state()).toBe('completed')
  expect(warnings).toEqual([])
})

it('commits and recovers in two phases', async ({ onTestFinished }) => {
  const { url, direct } = await migratedOnPrimary()
  await using log = await freshHoldfast('postgres')
  const bank = holdfast(url, { log: silentLog })
  onTestFinished(() => bank.close())
  const both = createTwoPhase(log.hf, { bank })
  await both.transaction((tx) => tx.bank.execute("insert into marks values ('paid')"))
  expect(await both.recover()).toMatchObject({ lost: [], pending: [], unreachable: [] })
  expect(await rowsOf(direct, 'select name from marks')).toEqual([{ name: 'paid' }])
})

it("leaves the application's own reads to Pgpool-II", async () => {
  const { url } = await migratedOnPrimary()
  await using connected = await connect({ version: 'root', name: 'pg', driver: 'pg' }, url, undefined)
  await expect(connected.marks()).rejects.toMatchObject({ cause: { code: '42P01' } })
})
