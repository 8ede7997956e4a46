/** A lock that is released before its transaction commits lets the next holder read the old rows. */

import { type Holdfast, type OwnTransaction, silentLog } from 'holdfast'
import { fencingHeader } from 'holdfast/http'
import { createLocks, fence } from 'holdfast/lock'
import { expect, it, onTestFinished } from 'vitest'
import { z } from 'zod'
import { freshHoldfast } from '#support/fresh-holdfast'

async function open() {
  const warnings: string[] = []
  const warn = (message: string) =>
    void (message.includes('before its transaction') && warnings.push(message))
  const database = await freshHoldfast('postgres', { log: { ...silentLog, warn } })
  onTestFinished(async () => database[Symbol.asyncDispose]())
  return { ...database, locks: createLocks(database.hf), warnings }
}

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
])('warns once if an unfenced lock is released inside %s', async ([, run]) => {
  const { hf, warnings } = await open()
  await run(hf, async () => {
    for (const name of ['account:1', 'account:2']) await createLocks(hf).withLock(name, () => {})
  })
  expect(warnings).toEqual([expect.stringMatching(/row lock.*fence/)])
})

it('warns if only some locks of a set are fenced', async () => {
  const { hf, locks, warnings } = await open()
  await hf.transaction(async (tx) => {
    await using both = await locks.acquire(['account:1', 'account:2'])
    await fence(hf, tx, both.locks.slice(1))
  })
  expect(warnings).toHaveLength(1)
})

it('does not warn of a lock that outlasts the transaction, is fenced, or is not exclusive', async () => {
  const { hf, locks, warnings } = await open()
  await locks.withLock('around', () => hf.transaction((tx) => tx.query('select 1')))
  await (await hf.transaction(() => locks.acquire('kept'))).release()
  await hf.transaction(async (tx) => {
    await locks.withLock('fenced', (lock) => fence(hf, tx, lock))
    await locks.withLock('fenced', ({ token, holder }) => fence(hf, tx, { resource: 'other', token, holder }))
    await locks.withLock('remote', fencingHeader)
    await (await locks.acquireShared('shared')).release()
    await (await locks.acquirePermit('smtp', { permits: 2 })).release()
  })
  expect(warnings).toEqual([])
})

it('loses no update if each transaction fences before its first read', async () => {
  const { hf, locks, query } = await open()
  await query('create table account as select 100 as balance')
  async function debit(tx: OwnTransaction): Promise<void> {
    await locks.withLock('account', async (lock) => {
      await fence(hf, tx, lock)
      const [account] = await tx.query('select balance from account')
      await tx.execute('update account set balance = $1', [Number(account?.balance) - 1])
    })
    await tx.query('select pg_sleep(0.02)')
  }
  await Promise.all(Array.from({ length: 5 }, () => hf.transaction(debit)))
  expect(await query('select balance from account')).toEqual([{ balance: 95 }])
})
