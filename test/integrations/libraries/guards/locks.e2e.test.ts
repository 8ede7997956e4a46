/** A lock protects each write of its holder with every library, however that write is made. */
import type { createLocks } from 'holdfast/lock'
import { describe, expect, it } from 'vitest'
import { inEmptyContext } from '../../../../src/core/diagnostics/async-context.ts'
import { aborted } from '../../../../src/core/time/abort.ts'
import type { Work } from '../libraries.ts'
import { type Connected, hasServer, setups } from '../setups.ts'
import { codeOf, useLockedPlace } from './locked-place.ts'

const STALE = { code: 'STALE_FENCE' }

describe.each(setups)('$version $name on $driver', (setup) => {
  let on: Connected
  let locks: ReturnType<typeof createLocks>
  const { insert, nextId, count, replace } = useLockedPlace(setup, (...ready) => {
    ;[on, locks] = ready
  })
  const send = async (text: string) => on.db.raw(on.db.root, text)

  const writes: Record<string, () => Promise<unknown>> = {
    'a usual write': async () => insert(on.db.root),
    'raw SQL': () => send(`insert into item (id) values (${nextId()})`),
  }
  if (hasServer(setup))
    writes['a function'] = async () => {
      const body = "'insert into item (id) values (n) returning id'"
      await inEmptyContext(() =>
        send(`create or replace function add(n int) returns int language sql as ${body}`),
      )
      await send(`select add(${nextId()})`)
    }
  if (setup.name === 'prisma')
    writes["Prisma's array form"] = async () => {
      const id = nextId()
      const results = await on.db.root.$transaction([on.db.lazyInsert?.(on.db.root, id)])
      expect(results).toHaveLength(1)
    }

  // Holdfast cannot see the statements of a library that it does not know.
  describe.each(setup.name === 'custom' ? [] : Object.entries(writes))('%s', (_, write) => {
    it('is rejected under withLock, acquire and tryAcquire once the holder was replaced', async () => {
      const before = await count()
      async function work() {
        await write()
        await replace('single')
        expect(await write().catch(codeOf)).toBe('STALE_FENCE')
        await send('select 1')
        if (setup.name === 'mikro-orm') on.db.root.clear()
      }
      await locks.withLock('single', work)
      {
        await using _lock = await locks.acquire('single')
        await work()
      }
      const lock = await locks.tryAcquire('single')
      await work()
      await lock?.release()
      await write()
      expect(await count()).toBe(before + 4)
    })

    it('passes if the lock has expired, but nobody has taken it', async () => {
      const before = await count()
      async function continueAfterLoss({ signal }: { signal: AbortSignal }) {
        await inEmptyContext(() => locks.forceRelease('expired'))
        await aborted(signal)
        await write()
      }
      await locks.withLock('expired', continueAfterLoss, { ttlMs: 300 })
      expect(await count()).toBe(before + 1)
    })
  })

  if (setup.name !== 'custom')
    it("reports a write's own error, and leaves no transaction open", async () => {
      const before = await count()
      const id = nextId()
      const write = () => send(`insert into item (id) values (${id})`)
      await locks.withLock('failing', async () => {
        await write()
        await expect(write()).rejects.toThrow()
        await Promise.all([1, 2, 3, 4, 5, 6].map(() => send(`insert into item (id) values (${nextId()})`)))
      })
      expect(await count()).toBe(before + 7)
    })

  if (setup.name !== 'custom' && hasServer(setup))
    it('runs a statement that refuses a transaction, unless the holder was replaced', async () => {
      const before = await count()
      const commits = () => send(`do 'begin insert into item (id) values (${nextId()}); commit; end'`)
      await locks.withLock('commits', async () => {
        await commits()
        await send('create index concurrently if not exists item_id on item (id)')
        await replace('commits')
        expect(await commits().catch(codeOf)).toBe('STALE_FENCE')
      })
      expect(await count()).toBe(before + 1)
    })

  // Holdfast cannot see the transactions of a library that it does not know, or that has no callback for them.
  describe.each(/^(custom|pg)$/.test(setup.name) ? ['Holdfast'] : ['Holdfast', 'the application'])(
    'opened by %s',
    (opener) => {
      const open = async (work: Work) =>
        opener === 'Holdfast' ? on.hf.transaction(work) : on.db.transaction(work)

      it('rejects a holder that was replaced', async () => {
        const before = await count()
        await locks.withLock('around', async () => {
          await open(insert)
          await replace('around')
          await expect(open(insert)).rejects.toMatchObject(STALE)
        })
        expect(await count()).toBe(before + 1)
      })

      // Other databases run one transaction at a time, so the lock must be acquired before it.
      if (!hasServer(setup)) return

      it('keeps a lock until the commit', async () => {
        await open(async (tx) => {
          for (const _ of [1, 2]) await locks.withLock('inside', async () => insert(tx))
          expect((await locks.show('inside'))?.holders).toHaveLength(1)
        })
        await expect.poll(() => locks.show('inside')).toBeUndefined()
      })

      it('does not commit if a lock that it has acquired is taken over', async () => {
        const before = await count()
        const late = open(async (tx) => {
          await locks.withLock('inside', async () => insert(tx))
          await replace('inside')
        })
        await expect(late).rejects.toMatchObject(STALE)
        expect(await count()).toBe(before)
      })
    },
  )
})
