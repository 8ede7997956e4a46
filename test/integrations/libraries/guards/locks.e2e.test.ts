/** A lock protects a transaction with every library, whoever opens that transaction. */
import type { createLocks } from 'holdfast/lock'
import { describe, expect, it } from 'vitest'
import type { Foreign } from '#support/foreign'
import { inEmptyContext } from '../../../../src/core/diagnostics/async-context.ts'
import { aborted } from '../../../../src/core/time/abort.ts'
import type { Work } from '../libraries.ts'
import { type Connected, hasServer, setups } from '../setups.ts'
import { useLockedPlace } from './locked-place.ts'

const STALE = { code: 'STALE_FENCE' }

describe.each(setups)('$version $name on $driver', (setup) => {
  let on: Connected
  let locks: ReturnType<typeof createLocks>
  const { insert, count, replace } = useLockedPlace(setup, (...ready) => {
    ;[on, locks] = ready
  })

  // Holdfast cannot see the statements of a library that it does not know. Prisma 8 sends them on a connection that
  // looks like one of Holdfast's own.
  if (!/^(custom|prisma 8)$/.test(setup.name))
    it('refuses a single write once the lock is lost, but no read and no fenced transaction', async () => {
      const before = await count()
      const write = async () => insert(on.db.root)
      await locks.withLock('single', write)
      let outcomes: unknown[] = []
      async function continueAfterLoss({ signal }: { signal: AbortSignal }) {
        await inEmptyContext(() => locks.forceRelease('single'))
        await aborted(signal)
        const refusal: Foreign = await write().catch((error) => error.cause ?? error)
        await on.db.raw(on.db.root, 'select 1')
        await on.hf.transaction(insert)
        outcomes = [refusal?.code, await count()]
      }
      await locks.withLock('single', continueAfterLoss, { ttlMs: 300 }).catch(() => {})
      expect(outcomes).toEqual(['LOCK_LOST', before + 2])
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
