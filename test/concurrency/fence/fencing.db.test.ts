/** A holder that has lost its lock must not commit, although it never calls `fence`. */

import { randomBytes } from 'node:crypto'
import { holdfast, type OwnTransaction, sql } from 'holdfast'
import { defineLeader, fence } from 'holdfast/lock'
import { createTwoPhase } from 'holdfast/two-phase'
import pg from 'pg'
import { describe, expect, it, onTestFinished, vi } from 'vitest'
import { type StoreKind, storeKinds } from '#support/stores'
import { inEmptyContext } from '../../../src/core/diagnostics/async-context.ts'
import { deferred } from '../../../src/core/time/deferred.ts'
import { debit, meeting, openAccount, times } from '../lock/account.ts'

const STALE = { code: 'STALE_FENCE', outcome: 'not-applied' }

async function open(kind: StoreKind = 'postgres') {
  const account = await openAccount(kind)
  const bob = account.connect()
  /** Takes the lock from its holder, who has not noticed yet, and debits the account. */
  const replace = (name = 'account') =>
    inEmptyContext(async () => {
      await bob.locks.forceRelease(name)
      await bob.locks.withLock(name, () => bob.hf.transaction(debit))
    })
  return { ...account, bob, replace }
}

describe.each(storeKinds)('on %s', (kind) => {
  it('rejects each kind of write of a holder that was replaced', async () => {
    const { hf, locks, balance, replace } = await open(kind)
    const job = hf.job('bill', () => {})
    await hf.worker([job]).start()
    await locks.withLock('account', async (lock) => {
      await hf.transaction(debit)
      await replace()
      const details = { resource: 'account', presented: lock.token }
      await expect(hf.transaction(debit)).rejects.toMatchObject({ ...STALE, details })
      await expect(hf.once({ scope: 'pay', idempotencyKey: '1' }, debit)).rejects.toMatchObject(STALE)
      await expect(job.start(hf, undefined)).rejects.toMatchObject(STALE)
      await hf.transaction((tx) => tx.query('select * from account'), { readOnly: true })
    })
    expect(await balance()).toBe(98)
  })

  it('rejects a former leader', async () => {
    const { hf, balance, replace } = await open(kind)
    const ended = deferred<unknown>()
    const leader = defineLeader(hf, 'teller', async () => {
      await replace('election/teller')
      ended.resolve(await hf.transaction(debit).catch((error: unknown) => error))
    })
    const worker = hf.worker([leader])
    await worker.start()
    expect(await ended.promise).toMatchObject(STALE)
    await worker.stop()
    expect(await balance()).toBe(99)
  })

  it('lets a holder that calls fence and one that does not reject each other', async () => {
    const { hf, locks, bob, balance } = await open(kind)
    const fenced = (lock: Parameters<typeof fence>[2]) =>
      inEmptyContext(() => bob.hf.transaction((tx) => fence(bob.hf, tx, lock).then(() => debit(tx))))
    const earlier = await bob.locks.acquire('account')
    await locks.forceRelease('account')
    await locks.withLock('account', async () => {
      await hf.transaction(debit)
      await expect(fenced(earlier)).rejects.toMatchObject(STALE)
      await locks.forceRelease('account')
      await fenced(await bob.locks.acquire('account'))
      await expect(hf.transaction(debit)).rejects.toMatchObject(STALE)
    })
    expect(await balance()).toBe(98)
  })

  it('rejects an expired holder only if another one has the lock, even before that one writes', async () => {
    const { hf, locks, bob, balance } = await open(kind)
    await locks.withLock(
      'account',
      async (lock) => {
        await locks.forceRelease('account')
        await expect.poll(() => lock.isHeld()).toBe(false)
        await hf.transaction(debit)
        await using _next = await bob.locks.acquire('account')
        await expect(hf.transaction(debit)).rejects.toMatchObject(STALE)
      },
      { ttlMs: 600 },
    )
    expect(await balance()).toBe(99)
  })

  it('does not fence a transaction that begins after the release', async () => {
    const { hf, locks, balance, replace } = await open(kind)
    const released = deferred<void>()
    const { later } = await locks.withLock('account', () => ({
      later: released.promise.then(() => hf.transaction(debit)),
    }))
    await replace()
    released.resolve()
    await later
    expect(await balance()).toBe(98)
  })

  it('ignores the token of another engine, and deletes expired rows, but not those of fence', async () => {
    const { hf, locks, query, balance } = await open(kind)
    const table = sql.raw(kind === 'postgres' ? 'holdfast.holdfast_fence' : 'holdfast_fence')
    await locks.withLock('account', () => hf.transaction(debit))
    await query(sql`update ${table} set token = token * 2, engine = 'Redis locks'`)
    await locks.withLock('account', () => hf.transaction(debit))
    await locks.withLock('explicit', (lock) => hf.transaction((tx) => fence(hf, tx, lock)))
    await locks.withLock('explicit', () => hf.transaction(debit))
    expect(await balance()).toBe(97)
    await query(sql`update ${table} set expires_at_ms = expires_at_ms - 2 * 3600000`)
    await hf.worker([]).start()
    const rows = () => query(sql`select resource from ${table}`)
    await expect.poll(rows, { timeout: 15_000 }).toEqual([{ resource: 'explicit' }])
  })

  it("runs a transaction in a database without Holdfast's tables", async () => {
    const { locks, url } = await open(kind)
    const bare = kind === 'postgres' ? holdfast(url, { schema: 'unmigrated' }) : holdfast(`${url}-unmigrated`)
    onTestFinished(() => bare.close())
    await locks.withLock('account', () =>
      bare.transaction((tx) => tx.execute('create table note (id integer)')),
    )
  })
})

it.for(['read-committed', 'serializable'] as const)(
  'rejects a holder that is replaced between its read and its commit at %s',
  async (isolation) => {
    const { hf, locks, balance, replace } = await open()
    let replaced: Promise<void> | undefined
    const late = async (tx: OwnTransaction) => {
      await tx.query('select balance from account')
      replaced ??= replace()
      await replaced
      await tx.execute('update account set balance = 50')
    }
    await expect(locks.withLock('account', () => hf.transaction(late, { isolation }))).rejects.toMatchObject(
      STALE,
    )
    expect(await balance()).toBe(99)
  },
)

it('fences a transaction in which the lock was acquired, even after its release', async () => {
  const { hf, locks, balance, replace } = await open()
  const late = hf.transaction(async (tx) => {
    await locks.withLock('account', () => tx.query('select balance from account'))
    await replace()
    await tx.execute('update account set balance = 50')
  })
  await expect(late).rejects.toMatchObject(STALE)
  expect(await balance()).toBe(99)
})

it('fences the branches of a two-phase commit', async () => {
  const { hf, locks, balance, replace } = await open()
  const log = await openAccount()
  const both = createTwoPhase(log.hf, { log: log.hf, other: hf })
  const transfer = () => both.transaction((tx) => debit(tx.log).then(() => debit(tx.other)))
  await locks.withLock('account', async () => {
    await transfer()
    await replace()
    await expect(transfer()).rejects.toMatchObject(STALE)
  })
  expect([await log.balance(), await balance()]).toEqual([99, 98])
})

it('runs the transactions of one holder in parallel', async () => {
  const { hf, locks } = await open()
  const meet = meeting(5)
  const together = (tx: OwnTransaction) => tx.execute('insert into account values (0)').then(meet)
  await locks.withLock('account', () => times(5, () => hf.transaction(together, { timeoutMs: 5_000 })))
})

it('adds no round trip', async () => {
  const { hf, locks } = await open()
  const query = vi.spyOn(pg.Client.prototype, 'query')
  onTestFinished(() => query.mockRestore())
  async function count(): Promise<number> {
    query.mockClear()
    await hf.transaction(debit)
    return query.mock.calls.length
  }
  await count()
  const unlocked = await count()
  expect(unlocked).toBe(3)
  expect(await locks.withLock('account', async () => [await count(), await count()])).toEqual([3, 3])
})

it('lets a callback switch its role, its isolation level or its access mode', async () => {
  const { hf, locks, query, balance, replace } = await open()
  const role = `teller_${randomBytes(6).toString('hex')}`
  await query(`create role ${role}; grant select, update on account to ${role}`)
  onTestFinished(async () => void (await query(`drop owned by ${role}; drop role ${role}`)))
  const after = (statement: string) => hf.transaction((tx) => tx.execute(statement).then(() => debit(tx)))
  await hf.transaction(async (tx) => {
    await tx.execute(`set local role ${role}`)
    await locks.withLock('account', () => debit(tx))
  })
  await locks.withLock('account', async () => {
    await after('set transaction isolation level repeatable read')
    await after(`set local role ${role}`)
    await hf.transaction((tx) => tx.execute('set transaction read only'))
    await replace()
    await expect(after(`set local role ${role}`)).rejects.toMatchObject(STALE)
  })
  expect(await balance()).toBe(96)
})

it.for(['repeatable-read', 'serializable'] as const)(
  'refuses a lock that is newer than the snapshot at %s, but not one that comes first',
  async (isolation) => {
    const { hf, locks, balance } = await open()
    const pay = (tx: OwnTransaction) =>
      locks.withLock('account', (lock) => fence(hf, tx, lock).then(() => debit(tx)))
    await times(3, () => hf.transaction(pay, { isolation }))
    const late = hf.transaction((tx) => tx.query('select 1').then(() => pay(tx)), { isolation })
    await expect(late).rejects.toThrow(/newer than the snapshot/)
    const unannounced = hf.transaction(async (tx) => {
      await tx.execute(`set transaction isolation level ${isolation.replace('-', ' ')}`)
      await tx.query('select 1')
      await locks.withLock('account', () => debit(tx))
    })
    await expect(unannounced).rejects.toThrow(/newer than the snapshot/)
    expect(await balance()).toBe(97)
  },
)

it('lets a second client write inside a transaction that has called fence', async () => {
  const { hf, locks, bob, balance } = await open()
  await locks.withLock('account', (lock) =>
    hf.transaction((tx) => fence(hf, tx, lock).then(() => bob.hf.transaction(debit, { timeoutMs: 5_000 }))),
  )
  expect(await balance()).toBe(99)
})

it('keeps the lock for a transaction that its holder did not await, and fences it', async () => {
  const { hf, locks, isHeld, balance, replace } = await open()
  async function begin() {
    const resumed = deferred<void>()
    const { late } = await locks.withLock('account', () => ({
      late: hf.transaction((tx) => resumed.promise.then(() => debit(tx))),
    }))
    expect(await isHeld('account')).toBe(true)
    return { late, resume: resumed.resolve }
  }
  const first = await begin()
  first.resume()
  await first.late
  expect(await isHeld('account')).toBe(false)
  const second = await begin()
  await replace()
  second.resume()
  await expect(second.late).rejects.toMatchObject(STALE)
  expect(await balance()).toBe(98)
})

it('accepts any name', async () => {
  const { hf, locks, replace } = await open()
  const name = "a'; $$ \\ ? % é"
  await locks.withLock(name, async () => {
    await hf.transaction(debit)
    await replace(name)
    await expect(hf.transaction(debit)).rejects.toMatchObject({ ...STALE, details: { resource: name } })
  })
})
