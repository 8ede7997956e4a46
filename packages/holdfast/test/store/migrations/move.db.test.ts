/** Logical replication copies rows, but not sequences. */
import * as v from 'valibot'
import { expect, it } from 'vitest'
import { freshHoldfast } from '../../../../../test/support/fresh-holdfast.ts'
import { holdfast } from '../../cli/run.ts'

it('keeps signals and their order after a move, and doctor prints the remedy for events', async () => {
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
  await db.query('update holdfast.holdfast_saga_signal set number = number + 60000000') // the old clock was ahead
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
