import { holdfast } from 'holdfast/pg'
import { advance } from 'holdfast/testing'
import { describe, expect, it, onTestFinished } from 'vitest'
import { z } from 'zod'
import { freshHoldfast } from '#support/fresh-holdfast'
import { freshPool } from '#support/postgres'
import { storeKinds } from '#support/stores'
import { failpoints } from '../../../src/api/testing/failpoints.ts'

const definition = { events: { due: z.string() }, key: (id: string) => id }

describe.each(storeKinds)('topic.cancel on %s', (kind) => {
  it('cancels a delayed event only if the transaction commits, and returns whether the event was still pending', async () => {
    await using fresh = await freshHoldfast(kind)
    const { hf } = fresh
    const topic = hf.topic('reminders', definition)
    const seen: string[] = []
    const worker = hf.worker([topic.consumer('mail', { due: (_, id) => seen.push(id) })])
    const cancel = (id: string, of = topic) => hf.transaction((tx) => of.cancel(tx, id))
    for (const id of ['a', 'a', 'b'])
      await hf.transaction((tx) => topic.publish(tx, 'due', id, { id, delayMs: 600_000 }))
    await hf.transaction(async (tx) => {
      const { id } = await topic.publish(tx, 'due', 'c', { delayMs: 1 })
      expect([await topic.cancel(tx, id), await topic.cancel(tx, id)]).toEqual([true, false])
    })
    await hf.transaction(async (tx) => {
      expect(await topic.cancel(tx, 'a')).toBe(true)
      await topic.publish(tx, 'due', 'new a', { id: 'a', delayMs: 600_000 })
    })
    expect(await cancel('b', hf.topic('other', definition))).toBe(false)
    await expect(hf.transaction((tx) => topic.cancel(tx, 'b').then(() => Promise.reject(0)))).rejects.toBe(0)
    await advance(worker, 700_000)
    expect(seen.sort()).toEqual(['b', 'new a'])
    expect(await cancel('b')).toBe(false)
  })

  it('works across nested transactions, and is undone if its nested transaction rolls back', async () => {
    await using fresh = await freshHoldfast(kind)
    const { hf } = fresh
    const topic = hf.topic('reminders', definition)
    await hf.transaction(async (tx) => {
      const publish = (to: typeof tx, id: string) => topic.publish(to, 'due', id, { id, delayMs: 600_000 })
      for (const id of ['outer', 'kept']) await publish(tx, id)
      await tx.transaction((inner) => publish(inner, 'inner'))
      expect(await topic.cancel(tx, 'inner')).toBe(true)
      expect(await tx.transaction((inner) => topic.cancel(inner, 'outer'))).toBe(true)
      const undone = tx.transaction(async (inner) => Promise.reject(await topic.cancel(inner, 'kept')))
      await expect(undone).rejects.toBe(true)
    })
    for (const id of ['inner', 'outer', 'kept'])
      expect(await hf.transaction((tx) => topic.cancel(tx, id))).toBe(id === 'kept')
  })
})

it('topic.cancel in a pg transaction returns false if a worker is already moving the event to the queue', async () => {
  const database = await freshPool({}, 'migrated')
  const hf = holdfast(database.pool)
  const moving = failpoints.arm('outbox.relay.moving', 'pause')
  onTestFinished(async () => {
    moving.disarm()
    await hf.close()
    await database.drop()
  })
  const topic = hf.topic('reminders', definition)
  const seen: string[] = []
  await hf.transaction(async (tx) => {
    for (const id of ['a', 'b']) await topic.publish(tx, 'due', id, { id, delayMs: 1 })
    expect(await topic.cancel(tx, 'b')).toBe(true)
  })
  await hf.worker([topic.consumer('mail', { due: (_, id) => seen.push(id) })]).start()
  await moving.reached
  const cancelled = hf.transaction((tx) => topic.cancel(tx, 'a'))
  const blocked =
    "select from pg_stat_activity where datname = current_database() and wait_event = 'transactionid'"
  await expect.poll(async () => (await database.pool.query(blocked)).rowCount).toBeGreaterThan(0)
  moving.disarm()
  expect(await cancelled).toBe(false)
  await expect.poll(() => seen).toEqual(['a'])
})
