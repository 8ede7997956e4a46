import { sql } from '../../../src/store/sql/sql.ts'
import { codeOf } from '../code-of.ts'
import type { TestKit } from '../test-kit.ts'
import { put, type StoreFixture } from './fixture.ts'

export function describeRowLocks({ describe, it, expect }: TestKit, fixture: StoreFixture): void {
  const ids = (): Promise<string[]> => fixture.ids()

  describe('row locks', () => {
    /** Runs `meanwhile` while another transaction holds the row `a`. */
    async function whileHeld<T>(meanwhile: () => Promise<T>): Promise<T> {
      await put(fixture.store, 'a')
      let release!: () => void
      const until = new Promise<void>((resolve) => {
        release = resolve
      })
      let held!: () => void
      const taken = new Promise<void>((resolve) => {
        held = resolve
      })
      const holder = fixture.other.transaction(async (tx) => {
        await tx.lockRows('item', { id: 'a' })
        held()
        await until
      })
      await taken
      try {
        return await meanwhile()
      } finally {
        release()
        await holder
      }
    }

    it('returns the matching rows', async () => {
      await put(fixture.store, 'a', 5)
      const rows = await fixture.store.transaction((tx) => tx.lockRows('item', { id: 'a' }))
      expect(rows.map((row) => row.id)).toEqual(['a'])
      expect(await fixture.store.transaction((tx) => tx.lockRows('item', { id: 'none' }))).toEqual([])
      expect(
        await fixture.store.transaction((tx) =>
          tx.lockRows('item', sql`amount > ${4}`, { orderBy: ['id'], limit: 1 }),
        ),
      ).toHaveLength(1)
    })

    it('fails immediately with nowait if the row is locked', async () => {
      let runs = 0
      const error = await whileHeld(() =>
        fixture.store
          .transaction((tx) => {
            runs++
            return tx.lockRows('item', { id: 'a' }, { wait: 'nowait' })
          })
          .catch((e) => e),
      )
      expect(runs).toBe(1)
      expect(error).toMatchObject({ code: 'ROW_LOCKED', outcome: 'not-applied' })
    })

    it('times out after waitTimeoutMs', async () => {
      const error = await whileHeld(() =>
        fixture.store
          .transaction((tx) => tx.lockRows('item', { id: 'a' }, { wait: { waitTimeoutMs: 80 } }))
          .catch((e) => e),
      )
      expect(error).toMatchObject({
        code: 'LOCK_TIMEOUT',
        outcome: 'not-applied',
        details: { waitTimeoutMs: 80 },
      })
    })

    it('waits for the holder by default, and returns the updated row', async () => {
      let waiting: Promise<unknown[]> | undefined
      await put(fixture.store, 'a', 1)
      await fixture.other.transaction(async (tx) => {
        await tx.lockRows('item', { id: 'a' })
        waiting = fixture.store.transaction((t) => t.lockRows('item', { id: 'a' }))
        await tx.execute(sql`update item set amount = ${2}`)
      })
      const [row] = (await waiting) as { amount: unknown }[]
      expect(Number(row?.amount)).toBe(2)
    })

    it('releases the lock if the callback throws', async () => {
      await put(fixture.store, 'a')
      await fixture.store
        .transaction(async (tx) => {
          await tx.lockRows('item', { id: 'a' })
          throw new Error('undo')
        })
        .catch(() => {})
      expect(
        await fixture.other.transaction((tx) => tx.lockRows('item', { id: 'a' }, { wait: 'nowait' })),
      ).toHaveLength(1)
    })

    it('throws UNSUPPORTED for lock modes that the database lacks', async () => {
      const { dialect } = fixture.store
      for (const strength of ['update', 'no-key-update', 'share', 'key-share'] as const) {
        const code = await codeOf(
          fixture.store.transaction((tx) => tx.lockRows('item', { id: 'a' }, { strength })),
        )
        expect(code).toBe(dialect.lockStrengths.includes(strength) ? 'fulfilled' : 'UNSUPPORTED')
      }
      const skip = fixture.store.transaction((tx) =>
        tx.lockRows('item', { id: 'a' }, { wait: 'skip-locked' }),
      )
      expect(await codeOf(skip)).toBe(dialect.skipLocked ? 'fulfilled' : 'UNSUPPORTED')
    })

    it('rejects invalid options before sending a statement', async () => {
      const cases: unknown[][] = [
        ['', { id: 1 }],
        ['item', {}],
        ['item', { id: 'a' }, { limit: 0 }],
        ['item', { id: 'a' }, { wait: { waitTimeoutMs: -1 } }],
        ['item', { id: 'a' }, { wait: { ms: 1 } }],
        ['item', { id: 'a' }, { wait: 'skip' }],
        ['item', { id: 'a' }, { strength: 'update; drop table item' }],
        ['item', { id: 'a' }, { timeoutMs: 5 }],
      ]
      await fixture.store.transaction(async (tx) => {
        for (const args of cases)
          expect(await codeOf(tx.lockRows(...(args as Parameters<typeof tx.lockRows>)))).toBe(
            'CONFIG_INVALID',
          )
        await put(tx, 'fine')
      })
      expect(await ids()).toEqual(['fine'])
    })
  })
}
