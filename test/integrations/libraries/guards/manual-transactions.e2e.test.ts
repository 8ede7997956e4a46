/** A lock also fences a transaction that the application begins and commits without a callback. */
import { setTimeout as sleep } from 'node:timers/promises'
import { outside } from 'holdfast'
import { type createLocks, fence } from 'holdfast/lock'
import { describe, expect, it, onTestFinished } from 'vitest'
import type { Foreign } from '#support/foreign'
import { inEmptyContext } from '../../../../src/core/diagnostics/async-context.ts'
import type { ManualTransaction, Work } from '../libraries.ts'
import { type Connected, hasServer, setups } from '../setups.ts'
import { codeOf, useLockedPlace } from './locked-place.ts'

/** Kysely has had `startTransaction` since version 0.28. */
const manual = setups.filter(({ name }) => /^(pg|sqlite|typeorm|knex|kysely|sequelize|mikro-orm)$/.test(name))

describe.each(manual)('$version $name on $driver', (setup) => {
  let on: Connected
  let locks: ReturnType<typeof createLocks>
  const { insert, nextId, count, replace } = useLockedPlace(setup, (...ready) => {
    ;[on, locks] = ready
  })

  async function transact(work: Work): Promise<void> {
    const open = (await on.db.begin?.()) as ManualTransaction
    try {
      await work(open.tx)
      await open.commit()
    } catch (error) {
      // Some libraries refuse a rollback after a failed commit.
      await Promise.try(open.rollback).catch(() => {})
      throw error
    } finally {
      await open.release?.()
    }
  }

  it('rejects a holder that was replaced, and leaves later transactions alone', async () => {
    const before = await count()
    await locks.withLock('before', async () => {
      await transact(insert)
      await replace('before')
      for (const _ of [1, 2, 3, 4, 5]) expect(await transact(insert).catch(codeOf)).toBe('STALE_FENCE')
    })
    expect(await count()).toBe(before + 1)
    await transact(insert)
    await on.hf.transaction(insert)
    expect(await count()).toBe(before + 3)
  })

  it('rejects the callback of a former holder if the next one has only used such a transaction', async () => {
    await locks.withLock('mixed', async () => {
      await inEmptyContext(async () => {
        await locks.forceRelease('mixed')
        await locks.withLock('mixed', () => transact(insert))
      })
      await expect(on.hf.transaction(insert)).rejects.toMatchObject({ code: 'STALE_FENCE' })
    })
  })

  it('rolls back, and accepts a call of fence and a savepoint', async () => {
    const before = await count()
    await locks.withLock('usual', async (lock) => {
      const failing = transact(async (tx) => {
        await insert(tx)
        throw new Error('declined')
      })
      await expect(failing).rejects.toThrow('declined')
      await transact(async (tx) => {
        await fence(on.hf, tx, lock)
        await insert(tx)
      })
      await transact(async (tx) => {
        // libsql cannot nest its transactions.
        if (setup.name !== 'sqlite') return on.db.nested(tx, insert)
        tx.exec('savepoint a')
        insert(tx)
        tx.exec('release a')
      })
    })
    expect(await count()).toBe(before + 2)
  })

  it('refuses a start with hf, which would outlive the rollback', async () => {
    const job = on.hf.job('welcome', () => {})
    const open = await on.db.begin?.()
    const refusal = await job.start(on.hf, undefined).catch((error: Error) => error.message)
    await open?.rollback()
    await open?.release?.()
    // The helper for `pg` waits for a client first, so its BEGIN cannot mark this function.
    if (setup.name !== 'pg') expect(refusal).toMatch(/would commit even if your open transaction rolled back/)
    await job.start(on.hf, undefined)
  })

  // SQLite runs one transaction at a time, so no other holder can write between BEGIN and COMMIT.
  if (!hasServer(setup)) return

  it('does not commit if the lock is taken over after BEGIN', async () => {
    const before = await count()
    const late = locks.withLock('during', () =>
      transact(async (tx) => {
        await insert(tx)
        await replace('during')
      }),
    )
    expect(await late.catch(codeOf)).toBe('STALE_FENCE')
    expect(await count()).toBe(before)
  })

  it('keeps a lock that is taken inside until the end, even if a helper has returned the transaction', async () => {
    const holders = async () => (await outside(() => locks.show('inside')))?.holders.length ?? 0
    for (const end of ['commit', 'rollback'] as const) {
      const open = (await sleep(1).then(() => on.db.begin?.())) as ManualTransaction
      await locks.withLock('inside', async () => insert(open.tx))
      expect(await holders()).toBe(1)
      await open[end]()
      await open.release?.()
      await expect.poll(holders).toBe(0)
    }
  })

  it('stores each confirmed debit of parallel transactions that take the lock inside', async () => {
    const note = async () => Number((await on.read('select note from item where id = 0'))[0]?.note)
    await on.db.raw(on.db.root, "insert into item (id, note) values (0, '100')")
    const debit = () =>
      transact(async (tx) => {
        await locks.withLock('debit', async () =>
          on.db.raw(tx, `update item set note = '${(await note()) - 1}' where id = 0`),
        )
        await sleep(20)
      })
    await Promise.all([debit(), debit(), debit()])
    expect(await note()).toBe(97)
  })

  it('refuses a lock that is newer than the snapshot', async () => {
    const before = await count()
    const late = transact(async (tx) => {
      await on.db.raw(tx, 'set transaction isolation level repeatable read')
      await on.db.raw(tx, 'select 1 from item')
      await locks.withLock('snapshot', async () => insert(tx))
    })
    await expect(late).rejects.toThrow(/newer than the snapshot/)
    expect(await count()).toBe(before)
  })

  it('lets the first statement set the isolation level, or make the transaction read-only', async () => {
    const before = await count()
    await locks.withLock('modes', async () => {
      await transact(async (tx) => {
        await on.db.raw(tx, 'set transaction isolation level serializable')
        await insert(tx)
      })
      await transact((tx) => on.db.raw(tx, 'set transaction read only'))
    })
    expect(await count()).toBe(before + 1)
  })

  it("lets a holder's first transactions run in parallel above read committed", async () => {
    const before = await count()
    const isolated = () =>
      transact(async (tx) => {
        await on.db.raw(tx, 'set transaction isolation level repeatable read')
        await insert(tx)
      })
    for (let round = 0; round < 10; round++)
      await locks.withLock('parallel', () => Promise.all([isolated(), isolated(), isolated()]))
    expect(await count()).toBe(before + 30)
  })

  if (setup.name === 'knex')
    it('rejects a callback that commits by itself', async () => {
      const before = await count()
      const commitItself = () =>
        on.db.transaction(async (tx) => {
          await insert(tx)
          await tx.commit()
        })
      await locks.withLock('itself', async () => {
        await commitItself()
        await replace('itself')
        await expect(commitItself()).rejects.toMatchObject({ code: 'STALE_FENCE' })
      })
      expect(await count()).toBe(before + 1)
    })

  if (setup.name === 'knex')
    it('does not commit if a callback returns without awaiting its own commit', async () => {
      const before = await count()
      await locks.withLock('unawaited', async () => {
        const late = on.db.transaction(async (tx) => {
          await insert(tx)
          await replace('unawaited')
          void tx.commit()
        })
        await expect(late).rejects.toMatchObject({ code: 'STALE_FENCE' })
      })
      expect(await count()).toBe(before)
    })

  if (setup.name !== 'pg') return

  async function takeClient(): Promise<Foreign> {
    const client = await on.db.root.connect()
    onTestFinished(() => client.release())
    return client
  }

  it('fences a client that was taken before the lock, and reports to a callback', async () => {
    const before = await count()
    const client = await takeClient()
    const send = (text: string) => new Promise((resolve) => client.query(text, resolve))
    await locks.withLock('client', async () => {
      await send('begin')
      await insert(client)
      await replace('client')
      expect(await send('commit')).toMatchObject({ code: 'STALE_FENCE' })
    })
    expect(await count()).toBe(before)
  })

  it('refuses a start with hf after BEGIN, unless that is read-only', async () => {
    const job = on.hf.job('greet', () => {})
    const client = await takeClient()
    await client.query('begin')
    await expect(job.start(on.hf, undefined)).rejects.toThrow(
      /would commit even if your open transaction rolled back/,
    )
    await job.start(client, undefined)
    await client.query('commit')
    await client.query('begin read only')
    await job.start(on.hf, undefined)
    await client.query('commit')
  })

  it('fences a single write on a client, and a whole transaction in one text', async () => {
    const before = await count()
    const client = await takeClient()
    const script = () => client.query(`begin; insert into item (id) values (${nextId()}); commit`)
    await locks.withLock('script', async () => {
      await insert(client)
      await script()
      await replace('script')
      await expect(insert(client)).rejects.toMatchObject({ code: 'STALE_FENCE' })
      await expect(script()).rejects.toMatchObject({ code: 'STALE_FENCE' })
    })
    expect(await count()).toBe(before + 2)
  })

  it('keeps the order of statements that are not awaited', async () => {
    const before = await count()
    const client = await takeClient()
    const sendAll = (end: string) => Promise.all([client.query('begin'), insert(client), client.query(end)])
    await locks.withLock('queued', async () => {
      await sendAll('rollback')
      await sendAll('commit')
      await replace('queued')
      await expect(sendAll('commit')).rejects.toMatchObject({ code: 'STALE_FENCE' })
    })
    expect(await count()).toBe(before + 1)
  })

  it('lets a former holder read', async () => {
    const client = await takeClient()
    await locks.withLock('reader', async () => {
      await replace('reader')
      await client.query('begin read only')
      expect((await client.query('commit')).command).toBe('COMMIT')
    })
  })
})
