import { sql } from 'holdfast'
import { createLocks } from 'holdfast/lock'
import { describe, expect, it } from 'vitest'
import { freshHoldfast } from '#support/fresh-holdfast'
import { manualClock } from '#support/manual-clock'
import { freshStore, storeKinds } from '#support/stores'
import { storeLocks } from '../../../src/concurrency/lock/store/store-engine.ts'
import { recordRoundTrips } from '../../api/messages/statements.ts'
import { passTime, request, TTL_MS } from './stored-lock.ts'

it('takes and releases a free lock in two round trips, whether its name is new or used', async () => {
  await using db = await freshHoldfast('postgres')
  const locks = createLocks(db.hf)
  await locks.withLock('used', () => {})
  const trips = recordRoundTrips()
  for (const name of ['used', 'new']) {
    await locks.withLock(name, () => {})
    expect(trips.splice(0), name).toHaveLength(2)
  }
})

describe.each(storeKinds)('a waiter on %s', (kind) => {
  const [JOIN, POLL] = [{ wait: true }, { wait: true, isPoll: true }]

  async function open(length: number) {
    const clock = manualClock()
    const db = await freshStore(kind)
    const { store } = db
    const engine = storeLocks({ ...store, clock })
    const queue = Array.from({ length }, () => request('a'))
    for (const one of queue) await engine.enqueue(one, JOIN)
    return {
      engine,
      store,
      clock,
      last: queue.pop() as (typeof queue)[number],
      ahead: queue,
      stored: () => store.read(sql`select * from ${store.table('lock')}`),
      [Symbol.asyncDispose]: () => db[Symbol.asyncDispose](),
    }
  }

  it('polls quickly once it is next in line, no matter how long it has waited', async () => {
    await using lock = await open(9)
    const { engine, clock, store, last, ahead } = lock
    const TURN_MS = 10
    for (const holder of ahead.slice(0, -1)) {
      await clock.advance(TURN_MS)
      await passTime(store, TURN_MS)
      await engine.release(holder)
    }
    const reply = await engine.enqueue(last, POLL)
    expect(reply).toMatchObject({ kind: 'waiting', ahead: 1 })
    expect((reply as { pollInMs: number }).pollInMs).toBeLessThan(TURN_MS)
  })

  it('finds out with a read-only poll that it now holds the lock, and that poll does not extend the expiry', async () => {
    await using lock = await open(2)
    const { engine, clock, last, ahead } = lock
    for (const holder of ahead) await engine.release(holder)
    const before = await lock.stored()
    await clock.advance(100)
    const reply = await engine.enqueue(last, POLL)
    expect(await lock.stored()).toEqual(before)
    expect(reply.kind === 'held' && reply.validUntilMs).toBeLessThanOrEqual(TTL_MS)
  })

  it('does not take an apparently expired lock in a read-only poll, because the holder may be about to commit a renewal', async () => {
    await using lock = await open(2)
    await passTime(lock.store, TTL_MS + 1)
    expect(await lock.engine.enqueue(lock.last, POLL)).toMatchObject({ kind: 'waiting' })
    await lock.clock.advance(TTL_MS)
    expect(await lock.engine.enqueue(lock.last, POLL)).toMatchObject({ kind: 'held' })
  })
})
