/** What a fence adds to the statements of an application on `pg`. */
import { Socket } from 'node:net'
import { Connection } from 'pg'
import * as v from 'valibot'
import { expect, it, onTestFinished, vi } from 'vitest'
import type { Foreign } from '#support/foreign'
import { debit, openOnPool, write } from './on-pool.ts'

/** Notes the text of each statement that this process sends, and counts its round trips. */
function watchWire() {
  const wire: Foreign = Connection.prototype
  const [simple, sync] = ['query', 'sync'].map((method) => vi.spyOn(wire, method)) as Foreign[]
  const written = vi.spyOn(Socket.prototype, 'write')
  onTestFinished(() => void vi.restoreAllMocks())
  /** A Parse message has the type P, four bytes of length, a name and a text. */
  const parsed = () =>
    written.mock.calls.flatMap(([bytes]) =>
      Buffer.isBuffer(bytes) && bytes.toString('latin1', 0, 1) === 'P'
        ? bytes.subarray(5).toString().split('\0')[1]
        : [],
    )
  return {
    texts: () => new Set([...simple.mock.calls.map(([text]: string[]) => text), ...parsed()]),
    async roundTripsOf(work: () => Promise<unknown>): Promise<number> {
      const count = () => simple.mock.calls.length + sync.mock.calls.length
      await work()
      const before = count()
      await work()
      return count() - before
    },
  }
}

it('adds only the round trips of the grant and the release', async () => {
  const { hf, pool, locks } = await openOnPool()
  const { roundTripsOf } = watchWire()
  const underLock = (work: () => unknown) => roundTripsOf(() => locks.withLock('account', work))
  expect(await underLock(() => {})).toBe(2)
  expect(await underLock(() => hf.transaction((tx) => write(tx, 1)))).toBe(4)
  expect(await underLock(() => write(pool, 1))).toBe(3)
})

it('sends no new text when the same kinds of work are repeated with other values', async () => {
  const { hf, pool, locks } = await openOnPool()
  const { texts } = watchWire()
  const events = hf.topic('payments', { events: { paid: v.object({ id: v.string() }) }, key: ({ id }) => id })
  const job = hf.job('write', async () => {
    await hf.transaction(debit)
    await hf.transaction(debit)
  })
  const saga = hf.saga('pay', async (s) => {
    await s.transaction('debit', (tx) => debit(tx).then(() => {}))
    await s.step('note', () => hf.transaction(debit).then(() => {}))
  })
  const worker = hf.worker([job, saga, events.consumer('ledger', { paid: (tx) => debit(tx).then(() => {}) })])
  async function request(id: string): Promise<void> {
    await locks.withLock(id, () => Promise.all([hf.transaction(debit), debit(pool)]))
    await hf.once({ scope: id, idempotencyKey: id }, async (tx) => {
      await using _lock = await locks.acquire(id)
      await Promise.all([
        job.start(tx, undefined),
        saga.start(tx, undefined),
        events.publish(tx, 'paid', { id }),
      ])
    })
    const client = await pool.connect()
    await client.query('begin')
    await locks.withLock(id, () => debit(client))
    await client.query('commit')
    client.release()
    await worker.drain()
  }
  for (let n = 0; n < 5; n++) await request(`early ${n}`)
  const early = texts()
  for (let n = 0; n < 25; n++) await request(`late ${n}`)
  // Housekeeping may send a few of its statements for the first time, but nothing varies with the request.
  expect(texts().difference(early).size).toBeLessThan(10)
  expect([...texts()].filter((text) => /^do\b|\b(?:early|late) \d/.test(text))).toEqual([])
})
