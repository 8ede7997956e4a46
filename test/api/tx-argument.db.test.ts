/** Every call that joins a transaction takes `tx` in the same place, and `hf` instead where that is safe. */
import { type OwnTransaction, replyToSaga } from 'holdfast'
import { fence, lockRows, mergeVersioned, readVersioned, updateVersioned } from 'holdfast/lock'
import { createReplica, defineCollection } from 'holdfast/replica'
import { expect, it } from 'vitest'
import { z } from 'zod'
import { freshHoldfast } from '#support/fresh-holdfast'

it('a write joins the transaction if given tx and autocommits if given hf, but rejects undefined, another hf, or hf inside a transaction', async () => {
  await using main = await freshHoldfast('postgres')
  await using other = await freshHoldfast('sqlite')
  const { hf, query } = main
  await query('create table dish as select 1 as id, 0 as likes, 1 as version')
  const orders = hf.topic('orders', { events: { paid: z.number() }, key: String })
  const trip = hf.saga('trip', async (_, _n: number) => {})
  const replica = createReplica(hf, {
    id: 'a',
    members: ['a', 'b'],
    collections: { cart: defineCollection<number>({ merge: 'last-writer-wins' }) },
  })
  const handle = await trip.start(hf, 0)
  await orders.publish(hf, 'paid', 1, { id: 'later', delayMs: 60_000 })
  const DISH = { id: 1 }

  type Call = (tx: OwnTransaction | typeof hf) => Promise<unknown>
  /** Pairs of a query and a call. The call's write changes the query's result. */
  const writes: [string, Call][] = [
    ['select 1 from holdfast.holdfast_outbox', (tx) => orders.publish(tx, 'paid', 1)],
    ['select 1 from holdfast.holdfast_outbox', (tx) => orders.publishMany(tx, [{ type: 'paid', data: 2 }])],
    ['select 1 from holdfast.holdfast_outbox_later', (tx) => orders.cancel(tx, 'later')],
    ['select id from holdfast.holdfast_work', (tx) => trip.start(tx, 1)],
    ['select id from holdfast.holdfast_work', (tx) => trip.startMany(tx, [{ input: 2 }])],
    [
      'select 1 from holdfast.holdfast_work_schedule',
      (tx) => trip.schedule(tx, 1, { id: 's', cron: '@daily' }),
    ],
    ['select 1 from holdfast.holdfast_work_schedule', (tx) => trip.unschedule(tx, 's')],
    ['select 1 from holdfast.holdfast_work_signal', (tx) => handle.signal(tx, 'go', 1)],
    ['select count(ended_at_ms) from holdfast.holdfast_work', (tx) => handle.cancel(tx)],
    ['select likes from dish', (tx) => updateVersioned(hf, tx, 'dish', DISH, 1, { likes: 1 })],
    ['select likes from dish', (tx) => mergeVersioned(hf, tx, 'dish', DISH, () => ({ likes: 2 }))],
    ['select * from holdfast.holdfast_replica_record', (tx) => replica.put(tx, 'cart', 'k', 1)],
    ['select * from holdfast.holdfast_replica_record', (tx) => replica.update(tx, 'cart', 'k', () => 2)],
    ['select * from holdfast.holdfast_replica_record', (tx) => replica.delete(tx, 'cart', 'k')],
  ]
  const refuses = (call: () => Promise<unknown>) =>
    expect((async () => call())(), String(call)).rejects.toMatchObject({ code: 'CONFIG_INVALID' })
  for (const [statement, call] of writes) {
    const before = await query(statement)
    await expect(
      hf.transaction((tx) => call(tx).then(() => Promise.reject(new Error('undo')))),
    ).rejects.toThrow('undo')
    await refuses(() => call(undefined as never))
    await refuses(() => call(other.hf))
    await refuses(() => hf.transaction(() => call(hf)))
    expect(await query(statement), String(call)).toEqual(before)
    await call(hf)
    expect(await query(statement), String(call)).not.toEqual(before)
  }

  for (const call of [
    (tx) => readVersioned(hf, tx, 'dish', DISH),
    (tx) => replica.get(tx, 'cart', 'k'),
    (tx) => replica.list(tx, 'cart'),
    (tx) => replyToSaga(hf, tx, undefined),
  ] satisfies Call[] as Call[]) {
    await Promise.all([hf.transaction(call), call(hf)])
    await refuses(() => call(undefined as never))
    await refuses(() => call(other.hf))
  }

  // @ts-expect-error: the lock would end at once
  await refuses(() => lockRows(hf, hf, 'dish', DISH))
  // @ts-expect-error: the fence would protect no write
  await refuses(() => fence(hf, hf, { resource: 'r', token: 1n, holder: 'h' }))
  // @ts-expect-error: tx is no option
  await refuses(() => hf.transaction((tx) => handle.cancel({ tx })))
})
