/** A lock that was released before its transaction commits would let the next holder read the old rows. */

import { setTimeout as sleep } from 'node:timers/promises'
import type { Holdfast, OwnTransaction } from 'holdfast'
import { fence } from 'holdfast/lock'
import { createTwoPhase } from 'holdfast/two-phase'
import { expect, it } from 'vitest'
import { z } from 'zod'
import { deferred } from '../../../src/core/time/deferred.ts'
import { debit, meeting, openAccount, times } from './account.ts'

type Place = (hf: Holdfast<OwnTransaction>, work: () => Promise<void>) => Promise<unknown>

it.for<[string, Place]>([
  ['hf.transaction', (hf, work) => hf.transaction(work)],
  ['once', (hf, work) => hf.once({ scope: 'pay', idempotencyKey: '1' }, work)],
  [
    'a handler',
    async (hf, placed) => {
      const orders = hf.topic('orders', { events: { placed: z.string() }, key: (id) => id })
      await hf.transaction((tx) => orders.publish(tx, 'placed', '1'))
      await hf.worker([orders.consumer('billing', { placed })]).drain()
    },
  ],
  [
    "a job's transaction",
    async (hf, work) => {
      const job = hf.job('bill', (_, { transaction }) => transaction('debit', work))
      await job.start(hf, undefined)
      await hf.worker([job]).drain()
    },
  ],
  [
    "a saga's transaction",
    async (hf, work) => {
      const saga = hf.saga('checkout', (s) => s.transaction('debit', work))
      await saga.start(hf, undefined)
      await hf.worker([saga]).drain()
    },
  ],
  [
    'a two-phase commit',
    async (hf, work) => createTwoPhase(hf, { other: (await openAccount()).hf }).transaction(work),
  ],
])('keeps a lock until the end of %s', async ([, run]) => {
  const { hf, locks, isHeld } = await openAccount()
  const seen: boolean[] = []
  await run(hf, async () => {
    await locks.withLock('a', () => {})
    await (await locks.acquire(['b', 'c'])).release()
    seen.push(await isHeld('a'), await isHeld('c'))
  })
  expect([...seen, await isHeld('a'), await isHeld('c')]).toEqual([true, true, false, false])
})

it.for([false, true])('loses no update if each transaction locks twice (fence: %s)', async (isFenced) => {
  const { hf, locks, balance } = await openAccount()
  const pay = (tx: OwnTransaction) =>
    locks.withLock('account', async (lock) => {
      if (isFenced) await fence(hf, tx, lock)
      await debit(tx)
    })
  await times(5, () =>
    hf.transaction(async (tx) => {
      await pay(tx)
      await pay(tx)
      await tx.query('select pg_sleep(0.02)')
    }),
  )
  expect(await balance()).toBe(90)
})

it('excludes the parallel branches of one transaction, and its parallel inner transactions', async () => {
  const { hf, locks, balance, connect } = await openAccount()
  await hf.transaction((tx) => times(5, () => locks.withLock('account', () => debit(tx))))
  const other = connect().hf
  const pay = async (tx: OwnTransaction) => {
    await locks.withLock('account', () => debit(tx))
    await tx.query('select pg_sleep(0.02)')
  }
  await hf.transaction(() => times(5, () => other.transaction(pay)))
  expect(await balance()).toBe(90)
})

it('frees the lock after a rollback, and before the hooks of a commit', async () => {
  const { hf, locks, isHeld } = await openAccount()
  const declined = hf.transaction(() => locks.withLock('a', () => Promise.reject(new Error('declined'))))
  await expect(declined).rejects.toThrow('declined')
  expect(await isHeld('a')).toBe(false)
  await hf.transaction(async (tx) => {
    await locks.withLock('a', () => {})
    tx.afterCommit(() => locks.withLock('a', () => {}, { waitTimeoutMs: 0 }))
  })
})

it('ends each use with its own release, however often that is called', async () => {
  const { hf, locks } = await openAccount()
  await hf.transaction(async () => {
    const first = await locks.acquire('a')
    expect([await first.release(), first.isHeld(), first.signal.aborted]).toEqual([true, false, true])
    const second = await locks.acquire('a')
    expect([await first.release(), second.isHeld()]).toEqual([true, true])
    expect(await locks.tryAcquire('a')).toBeUndefined()
    await second.release()
    const readers = await times(2, () => locks.acquireShared('a', { waitTimeoutMs: 0 }))
    expect(await locks.tryAcquire('a')).toBeUndefined()
    for (const reader of readers) await reader.release()
  })
})

it('keeps neither permits nor the locks of a read-only transaction, and lets a lock outlast it', async () => {
  const { hf, locks, isHeld } = await openAccount()
  await hf.transaction(async () => {
    await (await locks.acquirePermit('smtp', { permits: 1 })).release()
    expect(await isHeld('smtp')).toBe(false)
  })
  const read = () => locks.withLock('report', () => {}).then(() => isHeld('report'))
  expect(await hf.transaction(read, { readOnly: true })).toBe(false)
  const lock = await hf.transaction(() => locks.acquire('kept'))
  expect([lock.isHeld(), await isHeld('kept')]).toEqual([true, true])
  expect([await lock.release(), await isHeld('kept')]).toEqual([true, false])
})

it('keeps the lock if the locks are closed inside the transaction', async () => {
  const { hf, locks, isHeld } = await openAccount()
  await hf.transaction(async () => {
    await locks.acquire('a')
    await locks.close()
    expect(await isHeld('a')).toBe(true)
  })
  expect(await isHeld('a')).toBe(false)
})

it('resolves a deadlock between locks that are taken one after the other in opposite orders', async () => {
  const { hf, locks } = await openAccount()
  const meet = meeting(2)
  const inTurn = (first: string, second: string) =>
    hf.transaction(async () => {
      await locks.withLock(first, meet)
      return locks.withLock(second, () => second)
    })
  expect(await Promise.all([inTurn('a', 'b'), inTurn('b', 'a')])).toEqual(['b', 'a'])
})

it('resolves a deadlock between a kept lock and a row lock', async () => {
  const { hf, locks, balance } = await openAccount()
  const meet = meeting(2)
  const lock = () => locks.withLock('file', () => {})
  const write = (tx: OwnTransaction) => tx.execute('update account set balance = balance - 1')
  await Promise.all([
    hf.transaction((tx) =>
      lock()
        .then(meet)
        .then(() => write(tx)),
    ),
    hf.transaction((tx) => write(tx).then(meet).then(lock)),
  ])
  expect(await balance()).toBe(98)
})

it('does not repeat a transaction that waits long for a lower name, but blocks nobody', async () => {
  const { hf, locks } = await openAccount()
  const slow = await locks.acquire('a')
  const waiting = deferred<void>()
  let runs = 0
  const committed = hf.transaction(async () => {
    runs += 1
    await locks.withLock('b', () => waiting.resolve())
    await locks.withLock('a', () => {})
  })
  await waiting.promise
  await sleep(1_500) // longer than the deadlock timeout
  await slow.release()
  await committed
  expect(runs).toBe(1)
})

it('lists locks in more transactions than the pool has connections', async () => {
  const { hf, locks } = await openAccount()
  await using _held = await locks.acquire('a')
  const list = async (tx: OwnTransaction) => {
    await tx.query('select pg_sleep(0.05)')
    return [(await locks.list()).length, (await locks.show('a'))?.holders.length]
  }
  const lists = await times(24, () => hf.transaction(list, { timeoutMs: 8_000 }))
  expect(lists).toEqual(Array(24).fill([1, 1]))
})
