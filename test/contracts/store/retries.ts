import { HoldfastError } from '../../../src/core/errors/errors.ts'
import { sql } from '../../../src/store/sql/sql.ts'
import type { BegunTransaction, Store } from '../../../src/store/store.ts'
import { codeOf } from '../code-of.ts'
import type { TestKit } from '../test-kit.ts'
import { put, type StoreFixture } from './fixture.ts'

export function describeRetries({ describe, it, expect }: TestKit, fixture: StoreFixture): void {
  const ids = (): Promise<string[]> => fixture.ids()

  describe('retries', () => {
    it('retries after retriable errors, passes the attempt number, and commits once', async () => {
      const attempts: number[] = []
      await fixture.store.transaction(async (tx, attempt) => {
        attempts.push(attempt)
        expect(tx.attempt).toBe(attempt)
        await put(tx, 'a')
        if (attempt === 1) throw new HoldfastError('DEADLOCK', undefined, {})
        if (attempt === 2)
          throw new Error('wrapped', {
            cause: new HoldfastError('STORE_BUSY', { heldBy: 'another process' }),
          })
      })
      expect(attempts).toEqual([1, 2, 3])
      expect(await ids()).toEqual(['a'])
    })

    it('throws the last error when the retries are exhausted', async () => {
      let runs = 0
      const failed = fixture.store.transaction(
        async () => {
          runs++
          throw new HoldfastError('DEADLOCK', undefined, {})
        },
        { retry: { maxAttempts: 3 } },
      )
      expect(await codeOf(failed)).toBe('DEADLOCK')
      expect(runs).toBe(3)
    })

    it('does not retry after other errors', async () => {
      let runs = 0
      await put(fixture.store, 'a')
      for (const fail of [
        () => Promise.reject(new Error('mine')),
        (tx: BegunTransaction) => put(tx, 'a'),
        (tx: BegunTransaction) => tx.query('selec'),
      ]) {
        await fixture.store
          .transaction(async (tx) => {
            runs++
            await fail(tx)
          })
          .catch(() => {})
      }
      expect(runs).toBe(3)
    })

    it('concurrent read-modify-writes under serializable lose no update', async () => {
      await put(fixture.store, 'a', 0)
      const add = (through: Store): Promise<unknown> =>
        through.transaction(
          async (tx) => {
            const [row] = await tx.query<{ amount: unknown }>(sql`select amount from item where id = ${'a'}`)
            await tx.execute(sql`update item set amount = ${Number(row?.amount) + 1} where id = ${'a'}`)
          },
          { isolation: 'serializable', retry: { maxAttempts: 101 } },
        )
      await Promise.all(Array.from({ length: 12 }, (_, i) => add(i % 2 ? fixture.store : fixture.other)))
      const [row] = await fixture.store.query<{ amount: unknown }>('select amount from item')
      expect(Number(row?.amount)).toBe(12)
    })
  })
}
