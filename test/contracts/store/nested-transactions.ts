import { codeOf } from '../code-of.ts'
import type { TestKit } from '../test-kit.ts'
import { put, type StoreFixture } from './fixture.ts'

export function describeNestedTransactions({ describe, it, expect }: TestKit, fixture: StoreFixture): void {
  const ids = (): Promise<string[]> => fixture.ids()

  describe('nested transactions', () => {
    it('undoes only the nested transaction if its callback throws', async () => {
      await fixture.store.transaction(async (tx) => {
        await put(tx, 'before')
        await tx
          .transaction(async (inner) => {
            await put(inner, 'inner')
            throw new Error('undo')
          })
          .catch(() => {})
        await put(tx, 'after')
      })
      expect(await ids()).toEqual(['after', 'before'])
    })

    it('keeps the outer transaction usable after a nested statement fails', async () => {
      await fixture.store.transaction(async (tx) => {
        await put(tx, 'a')
        await tx.transaction((inner) => put(inner, 'a')).catch(() => {})
        await put(tx, 'b')
      })
      expect(await ids()).toEqual(['a', 'b'])
    })

    it('keeps the outer transaction usable if the nested callback catches a statement error', async () => {
      let inside: unknown
      await fixture.store.transaction(async (tx) => {
        await put(tx, 'a')
        inside = await codeOf(tx.transaction((inner) => put(inner, 'a').catch(() => {})))
        await put(tx, 'b')
      })
      expect(['fulfilled', 'TRANSACTION_ABORTED']).toContain(inside)
      expect(await ids()).toEqual(['a', 'b'])
    })

    it('rejects nested statements after the outer transaction was aborted', async () => {
      const abort = new AbortController()
      let end: unknown
      const failed = fixture.store.transaction(
        (tx) =>
          tx.transaction(async (inner) => {
            await put(inner, 'first')
            abort.abort(new Error('enough'))
            for (let i = 0; end === undefined; i++) {
              await put(inner, `late${i}`).catch((error) => {
                // The server cancels the statement in flight. Only later statements are rejected.
                if (error.code !== 'TRANSACTION_TIMEOUT') end = error.code
              })
            }
          }),
        { signal: abort.signal },
      )
      expect(await codeOf(failed)).toBe(abort.signal.reason)
      expect(end).toBe('TRANSACTION_STATE')
      expect(await ids()).toEqual([])
    })

    it('rolls back a nested transaction together with the transactions inside it', async () => {
      await fixture.store.transaction(async (tx) => {
        await tx
          .transaction(async (middle) => {
            await middle.transaction((inner) => put(inner, 'inner'))
            await put(middle, 'middle')
            throw new Error('undo')
          })
          .catch(() => {})
        await tx.transaction((inner) => put(inner, 'kept'))
      })
      expect(await ids()).toEqual(['kept'])
    })

    it('keeps hooks and queued items only if their nested transaction succeeds', async () => {
      const hooks: string[] = []
      const flushed: string[][] = []
      const flush = async (_tx: unknown, items: readonly string[]): Promise<void> =>
        void flushed.push([...items])
      await fixture.store.transaction(async (tx) => {
        tx.afterCommit(() => void hooks.push('outer'))
        tx.beforeCommit(flush, 'outer')
        await tx
          .transaction(async (inner) => {
            inner.afterCommit(() => void hooks.push('undone'))
            inner.beforeCommit(flush, 'undone')
            await inner.transaction(async (deep) => deep.beforeCommit(flush, 'undone too'))
            throw new Error('undo')
          })
          .catch(() => {})
        await tx.transaction(async (inner) => {
          inner.afterCommit(() => void hooks.push('inner'))
          inner.beforeCommit(flush, 'inner')
        })
        expect([hooks, flushed]).toEqual([[], []])
      })
      expect(hooks).toEqual(['outer', 'inner'])
      expect(flushed).toEqual([['outer', 'inner']])
    })

    it('rejects use of the outer tx while a nested transaction is open', async () => {
      await fixture.store.transaction(async (tx) => {
        await tx.transaction(async (inner) => {
          expect(await codeOf(put(tx, 'outer'))).toBe('TRANSACTION_STATE')
          expect(await codeOf(tx.transaction(async () => {}))).toBe('TRANSACTION_STATE')
          await put(inner, 'inner')
        })
      })
      expect(await ids()).toEqual(['inner'])
    })

    it('rejects use of a nested tx after it has ended', async () => {
      await fixture.store.transaction(async (tx) => {
        const leaked = await tx.transaction(async (inner) => inner)
        expect(await codeOf(put(leaked, 'late'))).toBe('TRANSACTION_STATE')
      })
      expect(await ids()).toEqual([])
    })

    it('fails if the callback returns while a nested transaction is open', async () => {
      const failed = fixture.store.transaction(async (tx) => {
        void tx.transaction(() => new Promise(() => {})).catch(() => {})
      })
      expect(await codeOf(failed)).toBe('TRANSACTION_STATE')
    })
  })
}
