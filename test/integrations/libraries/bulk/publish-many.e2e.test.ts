/** @module-tag slow */
import { Socket } from 'node:net'
import { describe, expect, it, vi } from 'vitest'
import { z } from 'zod'
import type { Foreign } from '#support/foreign'
import { connect, createTables, freshPlace, hasServer, type Setup, setups } from '../setups.ts'

const range = (from: number, length: number) => Array.from({ length }, (_, n) => from + n)

async function open(setup: Setup, at: string) {
  const on = await connect(setup, at, 4)
  await createTables(on)
  const topic = on.hf.topic('t', { events: { sent: z.number() }, key: () => 'k' })
  const publish = (tx: Foreign, numbers: readonly number[]) =>
    topic.publishMany(
      tx,
      numbers.map((data) => ({ type: 'sent', data })),
    )
  async function handled(): Promise<number[]> {
    const numbers: number[] = []
    const consumer = topic.batchConsumer('c', (_tx, events) =>
      numbers.push(...events.map(({ data }) => data)),
    )
    await on.hf.worker([consumer]).drain()
    return numbers
  }
  return { ...on, publish, handled }
}

/** Returns the round trips of the busiest connection during `work`. Another one may send a notification meanwhile. */
async function tripsOf(port: number, work: () => PromiseLike<unknown>): Promise<number> {
  const sent = new Map<Socket, { trips: number; bytesRead: number }>()
  const { write } = Socket.prototype
  using _ = vi.spyOn(Socket.prototype, 'write').mockImplementation(function (
    this: Socket,
    ...given: Foreign[]
  ) {
    const last = sent.get(this)
    if (this.remotePort === port && last?.bytesRead !== this.bytesRead)
      sent.set(this, { trips: (last?.trips ?? 0) + 1, bytesRead: this.bytesRead })
    return write.apply(this, given as Foreign)
  })
  await work()
  return Math.max(...[...sent.values()].map(({ trips }) => trips))
}

describe.each(setups)('publishMany with $version $name on $driver', (setup) => {
  const isSync = setup.driver === 'sqlite' && /^(sqlite|drizzle)/.test(setup.name)

  it("commits and rolls back with the application's transaction", async () => {
    await using place = await freshPlace(setup)
    await using on = await open(setup, place.at)
    const fail = () => {
      throw new Error('undo')
    }
    const publishAndFail = (tx: Foreign) =>
      isSync ? [on.publish(tx, [7, 8]), fail()] : on.publish(tx, [7, 8]).then(fail)
    await expect((async () => on.db.transaction(publishAndFail))()).rejects.toThrow('undo')
    await on.db.transaction((tx) => (isSync ? void on.publish(tx, [1, 2]) : on.publish(tx, [1, 2])))
    if (!isSync)
      await on.hf.transaction(async (tx) => {
        await expect((async () => on.db.nested(tx, publishAndFail))()).rejects.toThrow('undo')
      })
    expect(await on.handled()).toEqual([1, 2])
  })
})

it.each(setups.filter(hasServer))(
  '$version $name on $driver publishes 200 events in the round trips of one statement',
  async (setup) => {
    await using place = await freshPlace(setup)
    await using on = await open(setup, place.at)
    const port = Number(new URL(place.at).port)
    const transactions = [
      (work: Foreign) => on.hf.transaction(work),
      (work: Foreign) => on.db.transaction(work),
    ]
    // postgres.js asks for the types of the parameters first, which takes a round trip of its own.
    const limit = setup.driver === 'postgres.js' ? 6 : 5
    let count = 0
    for (const transaction of transactions) {
      const trips: number[] = []
      // The first uses of a connection also open it and prepare its statements, so the median counts.
      for (let round = 0; round < 9; round++, count += 200)
        trips.push(await tripsOf(port, () => transaction((tx: Foreign) => on.publish(tx, range(count, 200)))))
      expect(trips.sort((a, b) => a - b)[4]).toBeLessThanOrEqual(limit)
    }
    expect(await on.handled()).toEqual(range(0, count))
  },
)
