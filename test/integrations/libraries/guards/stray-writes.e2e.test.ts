/** Writes past `tx` that a callback awaits, and writes in a saga's code. right-programs.e2e.test.ts has their look-alikes. */
import { outside } from 'holdfast'
import { createAdmin } from 'holdfast/admin'
import { describe, expect, it } from 'vitest'
import type { Foreign } from '#support/foreign'
import { connect, hasServer, setups } from '../setups.ts'
import { shortenWait, useWatchedPlace } from './watched-place.ts'

const OUTSIDE = {
  code: 'CONFIG_INVALID',
  message: expect.stringMatching(/outside the transaction.*outside\(/),
}
const RETRY = { retry: { maxAttempts: 3, initialDelayMs: 1, maxDelayMs: 1 } }

describe.each(setups.filter(({ name }) => name !== 'custom'))('$version $name on $driver', (setup) => {
  const on = useWatchedPlace(setup)
  /** Prisma and MikroORM wrap an error of their driver without keeping it. */
  const isRefusal = (error: unknown) =>
    expect(String(Object(error).message)).toMatch(/outside the transaction/)

  it('logs the refusal of a write whose error the callback swallows', async () => {
    shortenWait()
    const { db, hf } = on
    await hf.transaction(() => (async () => db.insert(db.root, 1))().then(undefined, () => {}))
    expect([await on.ids(), on.errors]).toEqual([[], [expect.stringMatching(/refused a write.*outside\(/)]])
  })

  it('refuses every write of a Promise.all, so that none is sent after the rollback', async () => {
    shortenWait()
    const { db, hf } = on
    const rootOf = () => (setup.name === 'mikro-orm' ? db.root.fork() : db.root)
    const writes: Promise<unknown>[] = []
    const writing = hf.transaction(() => {
      for (const id of [1, 2, 3]) writes.push((async () => db.insert(rootOf(), id))())
      return Promise.all(writes)
    })
    await expect(writing).rejects.toThrow('outside the transaction')
    await Promise.allSettled(writes)
    expect(await on.ids()).toEqual([])
  })

  if (!hasServer(setup))
    it('refuses what a callback awaits in outside, because it has the only connection that can write', async () => {
      shortenWait()
      const { db, hf } = on
      const job = hf.job('alert', () => {})
      const calls = [
        () => db.insert(db.root, 1),
        () => hf.transaction((tx) => db.insert(tx, 1)),
        () => job.start(hf, undefined),
      ]
      for (const call of calls)
        await expect(hf.transaction(async () => void (await outside(call)))).rejects.toMatchObject(OUTSIDE)
      expect(await on.ids()).toEqual([])
    })

  if (setup.driver !== 'sqlite')
    it.for([
      'select add(1)',
      'select * from "add"(1)',
      'select add_quietly(1)',
      'call book(1)',
      'do $$ begin perform add(1); end $$',
    ])('fails a job at once if its transaction awaits %s past tx', async (text) => {
      shortenWait()
      const { db, hf } = on
      let runs = 0
      const credit = async () => {
        runs += 1
        await db.raw(db.root, text)
      }
      const job = hf.job(
        `credit-${Buffer.from(text).toString('hex')}`,
        (_, { transaction }) => transaction('credit', credit),
        RETRY,
      )
      const handle = await job.start(hf, undefined)
      await hf.worker([job]).drain()
      await expect(handle.result()).rejects.toThrow('outside the transaction')
      expect([runs, await on.ids()]).toEqual([1, []])
    })

  if (hasServer(setup)) {
    it('refuses a function that needs a row which tx has locked', async () => {
      shortenWait()
      const { db, hf } = on
      await db.insert(db.root, 1)
      const touching = hf.transaction(async (tx) => {
        await db.raw(tx, "update item set note = 'locked'")
        await db.raw(db.root, 'select touch(1)')
      })
      await expect(touching).rejects.toMatchObject(OUTSIDE)
      expect(await on.read('select note from item')).toEqual([{ note: null }])
    })

    it("commits no function's write in a transaction that the callback opens, even if that catches the refusal", async () => {
      shortenWait()
      const { db, hf } = on
      const add = (own: Foreign) => (async () => db.raw(own, 'select add(1)'))().catch(isRefusal)
      await hf.transaction(() => db.transaction(add).then(undefined, () => {}))
      expect([await on.ids(), on.errors.length]).toEqual([[], 1])
    })

    it('ends a wait in outside on a pool of one connection, with the write or with an error', async () => {
      shortenWait()
      await using single = await connect(setup, on.at, 1)
      const { db, hf } = single
      const audited = hf.transaction(async (tx) => {
        await db.raw(tx, 'select 1')
        await outside(() => db.insert(db.root, 1))
      })
      const isLent = /^(pg|drizzle)/.test(setup.name) && setup.driver === 'pg'
      await (isLent ? audited : expect(audited).rejects.toMatchObject(OUTSIDE))
      expect(await on.ids()).toEqual(isLent ? [1] : [])
    })
  }

  describe("in a saga's code", () => {
    const writes: Record<string, () => unknown> = {
      'a write': () => on.db.insert(on.db.root, 1),
      'a write whose error it catches': () => (async () => on.db.insert(on.db.root, 1))().catch(() => {}),
      'a transaction of its own': () => on.db.transaction((own) => on.db.insert(own, 1)),
      ...(hasServer(setup) && { 'a function that writes': () => on.db.raw(on.db.root, 'select add(1)') }),
    }

    it.for(Object.entries(writes))(
      'stops at %s without compensating, and goes on after a deploy',
      async ([name, write]) => {
        const { db, hf } = on
        const define = (isRepaired: boolean) =>
          hf.saga(name.replaceAll(' ', '-'), async (s) => {
            await s.transaction('reserve', async (tx) => void (await on.mark(tx, 'reserved')), {
              compensate: async (tx) => void (await on.mark(tx, 'undone')),
            })
            await (isRepaired ? s.transaction('fee', async (tx) => void (await db.insert(tx, 1))) : write())
            await s.sleep('pause', 1)
          })
        const handle = await define(false).start(hf, undefined)
        await hf.worker([define(false)]).drain()
        expect([await handle.state(), await on.ids()]).toEqual(['stuck', []])
        expect(on.errors[0]).toMatch(/refused a write.*each replay would repeat it.*outside\(/)

        if (setup.name === 'mikro-orm') db.root.clear()
        await createAdmin(hf).run({ action: 'work.retry', filter: { ids: [handle.id] } }, { actor: 'ada' })
        await hf.worker([define(true)]).drain()
        expect([await handle.state(), await on.ids(), await on.marks()]).toEqual([
          'completed',
          [1],
          ['reserved'],
        ])
      },
    )

    it('allows reads, writes in steps and in outside, and a timer that outlives the run', async () => {
      const { db, hf } = on
      const ended = Promise.withResolvers<void>()
      let late: Promise<unknown> | undefined
      const saga = hf.saga('reads', async (s) => {
        await db.raw(db.root, setup.driver === 'sqlite' ? 'select count(*) from item' : 'select total()')
        await s.step('write', async () => void (await db.insert(db.root, 1)))
        await outside(() => db.raw(db.root, 'insert into item (id) values (2) on conflict do nothing'))
        late ??= ended.promise.then(() => db.insert(db.root, 3))
      })
      const handle = await saga.start(hf, undefined)
      await hf.worker([saga]).drain()
      ended.resolve()
      await late
      expect([await handle.state(), await on.ids(), on.errors]).toEqual(['completed', [1, 2, 3], []])
    })
  })
})
