/**
 * Ids and locks need their own transactions. On SQLite, those cannot begin while the caller's transaction
 * holds the write lock.
 */

import { silentLog } from 'holdfast'
import { createIdGenerator, feistel } from 'holdfast/id'
import { createLocks } from 'holdfast/lock'
import { holdfast as onSqlite } from 'holdfast/sqlite'
import { describe, expect, it } from 'vitest'
import { freshHoldfast } from '#support/fresh-holdfast'
import { openSqlite } from '#support/sqlite'
import { LONG_WAIT_MS } from '#support/time/limits'

const permutation = feistel({ key: 0x1234567n })
const LIMIT = { timeoutMs: LONG_WAIT_MS }
const refusal = (call: string) => ({
  code: 'TRANSACTION_STATE',
  message: expect.stringMatching(`^${call} .* before the transaction`),
})

describe('ids.next inside a SQLite transaction', () => {
  it.each([{}, { instance: { leased: {} } }])(
    'throws instead of deadlocking if it must reserve a new block of ids, and succeeds when the transaction is retried: %j',
    async (options) => {
      await using fresh = await freshHoldfast('sqlite')
      await using ids = createIdGenerator(fresh.hf, { permutation, ...options })
      const order = () => fresh.hf.transaction((tx) => tx.query('select 1').then(() => ids.next()), LIMIT)
      await expect(order()).rejects.toMatchObject(refusal('ids.next'))
      await ids.next()
      await order()
    },
  )

  it('throws if the transaction acquires the write lock during the call', async () => {
    await using fresh = await freshHoldfast('sqlite')
    await using ids = createIdGenerator(fresh.hf, { permutation })
    const both = fresh.hf.transaction(
      (tx) => Promise.all([ids.fill(new BigUint64Array(1)), tx.query('select 1')]),
      LIMIT,
    )
    await expect(both).rejects.toMatchObject(refusal('ids.fill'))
  })

  it('throws inside a transaction of a database library', async () => {
    await using fresh = await freshHoldfast('sqlite')
    const db = openSqlite(fresh.url.slice('sqlite:'.length))
    const hf = onSqlite(db, { log: silentLog })
    const order = hf.transaction(async () => {
      await using ids = createIdGenerator(hf, { permutation })
      await ids.next()
    }, LIMIT)
    await expect(order).rejects.toMatchObject(refusal('ids.next'))
    await hf.close()
    db.close()
  })

  it('repeats no id after a transaction has used up a block and rolled back', async () => {
    await using fresh = await freshHoldfast('sqlite')
    await using ids = createIdGenerator(fresh.hf, { permutation, blockSize: 8 })
    await using other = createIdGenerator(fresh.hf, { permutation, blockSize: 8 })
    const given = [await ids.next()]
    const importing = fresh.hf.transaction(async (tx) => {
      await tx.query('select 1')
      for (;;) given.push(await ids.next())
    }, LIMIT)
    await expect(importing).rejects.toMatchObject(refusal('ids.next'))
    for (let n = 0; n < 20; n++) given.push(await ids.next(), await other.next())
    expect(new Set(given).size).toBe(given.length)
  })

  it("works whenever the calling transaction does not hold the write lock of the generator's database", async () => {
    await using fresh = await freshHoldfast('sqlite')
    await using other = await freshHoldfast('sqlite')
    const { hf } = fresh
    const next = (on = hf) => createIdGenerator(on, { permutation }).next()
    await hf.transaction((tx) => next().then(() => tx.query('select 1')), LIMIT)
    await hf.transaction((tx) => tx.query('select 1').then(() => next()), { ...LIMIT, readOnly: true })
    await hf.transaction((tx) => tx.query('select 1').then(() => next(other.hf)), LIMIT)
    await Promise.all([hf.transaction((tx) => tx.query('select 1')), next()])
  })

  it('prefetches a block for transactions that follow each other', async () => {
    await using fresh = await freshHoldfast('sqlite')
    await using ids = createIdGenerator(fresh.hf, { permutation, blockSize: 8 })
    const given = [await ids.next()]
    for (let n = 0; n < 30; n++)
      given.push(await fresh.hf.transaction((tx) => tx.query('select 1').then(() => ids.next()), LIMIT))
    expect(new Set(given).size).toBe(31)
  })
})

describe('a distributed lock inside a SQLite transaction', () => {
  it('throws immediately on acquire, and leaves no queue entry behind', async () => {
    await using fresh = await freshHoldfast('sqlite')
    const locks = createLocks(fresh.hf)
    const calls = {
      acquire: () => locks.acquire('a'),
      tryAcquire: () => locks.tryAcquire('a'),
      withLock: () => locks.withLock('a', () => {}),
      acquireShared: () => locks.acquireShared('a'),
      acquirePermit: () => locks.acquirePermit('a', { permits: 2 }),
      forceRelease: () => locks.forceRelease('a'),
    }
    for (const [name, call] of Object.entries<() => Promise<unknown>>(calls)) {
      const inside = fresh.hf.transaction((tx) => tx.query('select 1').then(call), LIMIT)
      await expect(inside).rejects.toMatchObject(refusal(`locks.${name}`))
    }
    expect(await locks.list()).toEqual([])
  })

  it('releases a lock after the transaction in which it was used', async () => {
    await using fresh = await freshHoldfast('sqlite')
    const locks = createLocks(fresh.hf)
    const inside = fresh.hf.transaction((tx) => locks.withLock('a', () => tx.query('select 1 as n')), {
      timeoutMs: 5_000,
    })
    expect(await inside).toEqual([{ n: 1 }])
    await using lock = await locks.tryAcquire('a')
    expect(lock).toBeDefined()
  })
})
