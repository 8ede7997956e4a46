import { HoldfastError } from '../../../src/core/errors/errors.ts'
import type { Store } from '../../../src/store/store.ts'
import { codeOf } from '../code-of.ts'
import type { TestKit } from '../test-kit.ts'
import { put, type StoreFixture } from './fixture.ts'

export function describeHooks({ describe, it, expect }: TestKit, fixture: StoreFixture): void {
  const ids = (): Promise<string[]> => fixture.ids()

  describe('hooks', () => {
    it('afterCommit runs in order, after the commit is visible to others', async () => {
      const seen: unknown[] = []
      await fixture.store.transaction(async (tx) => {
        tx.afterCommit(async () => void seen.push(await ids()))
        tx.afterCommit(() => void seen.push('second'))
        await put(tx, 'a')
      })
      expect(seen).toEqual([['a'], 'second'])
    })

    it('afterCommit does not run after a rollback, nor for an attempt that was retried', async () => {
      const seen: number[] = []
      await fixture.store.transaction(async (tx, attempt) => {
        tx.afterCommit(() => void seen.push(attempt))
        if (attempt === 1) throw new HoldfastError('DEADLOCK', undefined, {})
      })
      await fixture.store
        .transaction(async (tx) => {
          tx.afterCommit(() => void seen.push(99))
          throw new Error('undo')
        })
        .catch(() => {})
      expect(seen).toEqual([2])
    })

    it('reports a failed hook with the outcome applied, and runs the remaining hooks', async () => {
      let ran = false
      const error = await fixture.store
        .transaction(async (tx) => {
          tx.afterCommit(() => {
            throw new Error('hook')
          })
          tx.afterCommit(() => {
            ran = true
          })
          await put(tx, 'a')
          return 7
        })
        .catch((e) => e)
      expect(error).toMatchObject({ code: 'AFTER_COMMIT_FAILED', outcome: 'applied', details: { result: 7 } })
      expect(ran).toBe(true)
      expect(await ids()).toEqual(['a'])
    })

    it('calls a beforeCommit function with all items that were queued for it, and rolls back if it fails', async () => {
      const flush = async (tx: Pick<Store, 'execute'>, items: readonly string[]): Promise<void> => {
        for (const id of items) await put(tx, id)
      }
      await fixture.store.transaction(async (tx) => {
        tx.beforeCommit(flush, 'a')
        tx.beforeCommit(flush, 'b')
      })
      expect(await ids()).toEqual(['a', 'b'])
      const failed = fixture.store.transaction(async (tx) => {
        await put(tx, 'c')
        tx.beforeCommit(flush, 'a')
      })
      expect(await codeOf(failed)).toBe('CONSTRAINT_VIOLATED')
      expect(await ids()).toEqual(['a', 'b'])
    })
  })
}
