/**
 * A primary loses its synchronous standby, which is then promoted.
 * @module-tag slow
 */
import { silentLog } from 'holdfast'
import { createTwoPhase } from 'holdfast/two-phase'
import { expect, it } from 'vitest'
import { freshHoldfast } from '#support/fresh-holdfast'
import { makeStandby, ordersOf, startShop, write } from './server.ts'

it('confirms nothing that the promoted standby lacks', async (test) => {
  const [primary, standby] = [await startShop(test), await startShop(test)]
  await makeStandby(standby, primary)
  await primary.set('synchronous_standby_names', '*')
  await primary.waitFor("select from pg_stat_replication where sync_state = 'sync'")

  await using bank = await freshHoldfast('postgres', { log: silentLog })
  await bank.query('create table effect (name text)')
  function clientOf(hf: typeof bank.hf) {
    const orders = ordersOf(hf)
    const both = createTwoPhase(hf, { shop: hf, bank: bank.hf })
    const send = (id: string, timeoutMs = 30_000) => [
      hf.once(
        { scope: 'test', idempotencyKey: `order ${id}` },
        async (tx) => {
          await write(`order ${id}`)(tx)
          await orders.publish(tx, 'placed', id)
        },
        { timeoutMs },
      ),
      both.once(
        { scope: 'test', idempotencyKey: `transfer ${id}` },
        async (tx) => {
          await write(`debit ${id}`)(tx.shop)
          await write(`credit ${id}`)(tx.bank)
        },
        { timeoutMs },
      ),
    ]
    return { both, send }
  }
  const before = clientOf(primary.hf)
  await Promise.all(before.send('1'))
  for (const isolation of ['read-committed', 'serializable'] as const)
    await expect
      .soft(standby.hf.transaction(write('lost'), { isolation }))
      .rejects.toMatchObject({ code: 'STORE_UNAVAILABLE' })

  await standby.server.crash()
  const outcomes = await Promise.all(before.send('2', 5_000).map((sent) => sent.catch((error) => error.code)))
  expect.soft(outcomes).toEqual(['COMMIT_UNKNOWN', 'TWO_PHASE_IN_DOUBT'])
  await primary.server.crash()
  await standby.server.start()
  await standby.operator('select pg_promote()')

  const after = clientOf(standby.hf)
  await after.both.recover({ inDoubtTimeoutMs: 0 })
  const credits = async () =>
    (await bank.query('select name from effect order by name')).map(({ name }) => name)
  expect([await standby.effects(), await credits()]).toEqual([['debit 1', 'order 1'], ['credit 1']])
  await Promise.all(after.send('2'))
  expect(await standby.effects()).toEqual(['debit 1', 'debit 2', 'order 1', 'order 2'])
  expect(await credits()).toEqual(['credit 1', 'credit 2'])
})
