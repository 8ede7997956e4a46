/**
 * Correct programs whose async context suggests a lock or a transaction that is not theirs, or hides one that is. Each must be
 * right, or fail with a clear error. None may lose a write.
 */
import { mkdtempDisposableSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { DatabaseSync } from 'node:sqlite'
import { setTimeout as sleep } from 'node:timers/promises'
import { outside, silentLog } from 'holdfast'
import { createLocks, defineLeader, type Locks, type Term } from 'holdfast/lock'
import { holdfast } from 'holdfast/pg'
import { holdfast as holdfastOnSqlite } from 'holdfast/sqlite'
import { Connection, Pool } from 'pg'
import { expect, it, onTestFinished, vi } from 'vitest'
import { until } from '#support/wait'
import { aborted } from '../../../src/core/time/abort.ts'
import { debit as debitInOwn, openAccount, times } from '../lock/account.ts'
import { type Db, debit, openOnPool, read, write } from './on-pool.ts'

const STALE = { code: 'STALE_FENCE' }
const replace = (locks: Locks, name: string) =>
  outside(() => locks.forceRelease(name).then(() => locks.withLock(name, () => {})))

async function openWithClient() {
  const opened = await openOnPool()
  const client = await opened.pool.connect()
  onTestFinished(() => client.release())
  return { ...opened, client }
}

it.for(['await using', 'finally'] as const)(
  'a task beside one that holds a lock with %s is refused at worst, and only after a takeover',
  async (form) => {
    const { pool, locks, balance } = await openOnPool()
    const [granted, done] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()]
    async function holder() {
      if (form === 'await using') {
        await using _lock = await locks.acquire('other')
        granted.resolve()
        return await done.promise
      }
      const lock = await locks.acquire('other')
      granted.resolve()
      await done.promise.finally(() => lock.release())
    }
    async function sibling() {
      await granted.promise
      await debit(pool)
      await replace(locks, 'other')
      return debit(pool)
        .then(
          () => 'stored',
          ({ code }) => code,
        )
        .finally(done.resolve)
    }
    const [, outcome] = await Promise.all([holder(), sibling()])
    expect([outcome, await balance()]).toEqual(form === 'finally' ? ['STALE_FENCE', 99] : ['stored', 98])
    await debit(pool)
  },
)

it('parallel tasks with their own locks check only those', async () => {
  const { hf, locks } = await openOnPool()
  const sent = vi.spyOn(Connection.prototype, 'bind')
  onTestFinished(() => sent.mockRestore())
  let ids = 0
  await times(30, async () => {
    await using _lock = await locks.acquire(`item:${++ids}`)
    await hf.transaction((tx) => tx.query('select 1'))
  })
  // Each needs less than seven statements besides BEGIN, its settings and COMMIT. With the checks of its siblings, it would need 30 more.
  expect(sent.mock.calls.length).toBeLessThan(30 * 7)
})

it('fences the caller of a helper that returns its lock to await using', async () => {
  const { pool, locks, balance } = await openOnPool()
  const lockAccount = () => sleep(1).then(() => locks.acquire('account'))
  await using _lock = await lockAccount()
  await replace(locks, 'account')
  await expect(debit(pool)).rejects.toMatchObject(STALE)
  expect(await balance()).toBe(100)
})

it('fences with both locks of Promise.all', async () => {
  const { pool, locks } = await openOnPool()
  const both = await Promise.all([locks.acquire('a'), locks.acquire('b')])
  await replace(locks, 'a')
  await expect(debit(pool)).rejects.toMatchObject(STALE)
  for (const lock of both) await lock.release()
})

it('writes after an early release, and acquires a lost lock again without a release', async () => {
  const { pool, locks, balance } = await openOnPool()
  const first = await locks.acquire('account')
  await first.release()
  await replace(locks, 'account')
  await debit(pool)
  const lost = await locks.acquire('account', { ttlMs: 300 })
  await replace(locks, 'account')
  await aborted(lost.signal)
  await using _again = await locks.acquire('account')
  await debit(pool)
  expect(await balance()).toBe(98)
})

it('keeps a lock from await using for a write that is returned without await', async () => {
  const { hf, locks, balance } = await openOnPool()
  async function pay() {
    await using _lock = await locks.acquire('account')
    return hf.transaction(async (tx) => write(tx, (await sleep(10, await read(tx))) - 1))
  }
  await times(5, pay)
  expect(await balance()).toBe(95)
})

it.for(['has thrown', 'had lost the lock'] as const)(
  'goes on fencing the unfinished work of a callback that %s',
  async (ending) => {
    const { pool, locks, balance } = await openOnPool()
    const replaced = Promise.withResolvers<void>()
    let branch: Promise<unknown> | undefined
    const held = locks.withLock(
      'account',
      async (lock) => {
        const before = await read(pool)
        branch = replaced.promise.then(() => write(pool, before - 10))
        if (ending === 'has thrown') throw new Error('another branch has failed')
        await outside(() => locks.forceRelease('account'))
        await aborted(lock.signal)
      },
      { ttlMs: 300 },
    )
    await Promise.allSettled([held])
    await locks.withLock('account', () => debit(pool))
    replaced.resolve()
    await expect(branch).rejects.toMatchObject(STALE)
    expect(await balance()).toBe(99)
  },
)

it.for(['withLock', 'tryAcquire'] as const)(
  'lets a failed callback schedule a retry that uses %s, and writes afterwards',
  async (method) => {
    const { pool, locks, balance } = await openOnPool()
    const failed = Promise.withResolvers<void>()
    async function underLock() {
      if (method === 'withLock') return locks.withLock('account', () => debit(pool))
      await using _lock = await locks.tryAcquire('account')
      return await debit(pool)
    }
    let retry: Promise<unknown> | undefined
    const first = locks.withLock('account', () => {
      retry = failed.promise.then(underLock).then(() => debit(pool))
      throw new Error('try again')
    })
    await first.catch(failed.resolve)
    await retry
    expect(await balance()).toBe(98)
  },
)

it('fences a client that was taken from the pool before Holdfast got it', async () => {
  const { url, balance } = await openAccount()
  const pool = new Pool({ connectionString: url })
  const client = await pool.connect()
  const hf = holdfast(pool, { log: silentLog })
  const locks = createLocks(hf)
  onTestFinished(async () => {
    client.release()
    await hf.close().finally(() => pool.end())
  })
  const debiting = locks.withLock('account', () => replace(locks, 'account').then(() => debit(client)))
  await expect(debiting).rejects.toMatchObject(STALE)
  expect(await balance()).toBe(100)
})

it('fences the tagged templates of node:sqlite', async () => {
  using folder = mkdtempDisposableSync(join(tmpdir(), 'holdfast-'))
  using db = new DatabaseSync(join(folder.path, 'bank.db'))
  db.exec('create table account as select 100 as balance')
  const hf = holdfastOnSqlite(db, { log: silentLog })
  await hf.migrate()
  const [locks, tags] = [createLocks(hf), db.createTagStore()]
  const debiting = locks.withLock('account', async () => {
    tags.run`update account set balance = balance - ${1}`
    await replace(locks, 'account')
    expect(() => tags.iterate`update account set balance = ${0} returning 1`).toThrow(/fenc/)
    tags.run`update account set balance = balance - ${10}`
  })
  await expect(debiting).rejects.toMatchObject(STALE)
  expect(tags.get`select balance from account`).toEqual({ balance: 99 })
  await hf.close()
})

it('lets work that a holder has started wait for the same lock', async () => {
  const { hf, locks, balance } = await openOnPool()
  const { later } = await locks.withLock('account', () => ({
    later: hf.transaction((tx) => locks.withLock('account', () => debit(tx))),
  }))
  await later
  expect(await balance()).toBe(99)
})

it('goes on fencing a request whose lock close has released', async () => {
  const { hf, pool, locks } = await openOnPool()
  const own = createLocks(hf)
  await using _lock = await own.acquire('account')
  await outside(() => own.close().then(() => locks.withLock('account', () => {})))
  await expect(debit(pool)).rejects.toMatchObject(STALE)
})

/** Takes the lock twice in a transaction that is written by hand, and leaves it open until `ending` resolves. */
async function byHand(client: Db, locks: Locks, used: () => void, ending: Promise<void>): Promise<void> {
  await client.query('begin')
  for (const _ of [1, 2]) await locks.withLock('account', () => debit(client))
  used()
  await ending
  await client.query('commit')
}

it('refuses a task that would overwrite the open transaction of its sibling under the same lock', async () => {
  const { pool, client, locks, balance } = await openWithClient()
  const [used, seen] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()]
  async function sibling() {
    await used.promise
    await locks.withLock('account', async () => {
      const before = await read(pool).finally(seen.resolve)
      await sleep(50)
      await write(pool, before - 10)
    })
  }
  const [, outcome] = await Promise.allSettled([byHand(client, locks, used.resolve, seen.promise), sibling()])
  expect(String(Object(outcome).reason)).toMatch(
    /acquired again while a transaction without a callback kept it/,
  )
  expect(await balance()).toBe(98)
})

it('lets siblings that both write BEGIN take turns', async () => {
  const { pool, locks, balance } = await openOnPool()
  const clients = await times(3, () => pool.connect())
  await Promise.all(clients.map((client) => byHand(client, locks, () => {}, sleep(100))))
  for (const client of clients) client.release()
  expect(await balance()).toBe(94)
})

it('refuses the start of a sibling only while the transaction is open, and names the remedy', async () => {
  const { hf, client, locks } = await openWithClient()
  const job = hf.job('mail', () => {})
  const [used, tried] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()]
  async function sibling() {
    await used.promise
    await expect(job.start(hf, undefined)).rejects.toThrow(/a parallel task, wrap it in outside/)
    await outside(() => job.start(hf, undefined))
  }
  await Promise.all([byHand(client, locks, used.resolve, tried.promise), sibling().finally(tried.resolve)])
  await job.start(hf, undefined)
})

it('keeps the term of a leader that starts a timer and returns, and fences that timer afterwards', async () => {
  const { connect, locks } = await openAccount()
  const outcomes: [loop: number, code: string][] = []
  let loops = 0
  const workers = [connect(), connect()].map(({ hf }) => {
    async function lead() {
      const loop = ++loops
      const tick = () =>
        hf.transaction(debitInOwn).then(
          () => outcomes.push([loop, 'stored']),
          ({ code }) => outcomes.push([loop, code]),
        )
      const timer = setInterval(tick, 20)
      onTestFinished(() => clearInterval(timer))
    }
    return hf.worker([defineLeader(hf, 'poller', lead, { ttlMs: 3_000 })])
  })
  for (const worker of workers) await worker.start()
  await until(() => outcomes.length > 60)
  expect(loops).toBe(1)
  await locks.forceRelease('election/poller')
  await until(() => outcomes.some(([loop]) => loop === 2))
  await sleep(1_500) // the first leader has noticed by now
  const since = outcomes.length
  await until(() => outcomes.slice(since).some(([loop]) => loop === 1))
  expect(new Set(outcomes.slice(since).flatMap(([loop, code]) => (loop === 1 ? code : [])))).toEqual(
    new Set(['STALE_FENCE']),
  )
  for (const worker of workers) await worker.stop()
})

it('runs a leader again that resigns, and warns about one that only returns', async () => {
  const { hf } = await openAccount()
  const warn = vi.fn()
  const locks = createLocks(hf, { log: { ...silentLog, warn } })
  const [resigning, returning] = [vi.fn(async (term: Term) => term.resign()), vi.fn(async () => {})]
  const worker = hf.worker([
    defineLeader(hf, 'a', resigning, { locks }),
    defineLeader(hf, 'b', returning, { locks }),
  ])
  await worker.start()
  await until(() => resigning.mock.calls.length >= 2)
  await worker.stop()
  expect(returning).toHaveBeenCalledOnce()
  expect(warn.mock.calls.map(([message]) => message)).toEqual([expect.stringContaining('call term.resign()')])
})
