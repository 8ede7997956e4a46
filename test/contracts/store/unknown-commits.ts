import { setFailpointHook } from '../../../src/core/diagnostics/failpoint.ts'
import { sql } from '../../../src/store/sql/sql.ts'
import { codeOf } from '../code-of.ts'
import type { TestKit } from '../test-kit.ts'
import { put, type StoreFixture } from './fixture.ts'

export function describeUnknownCommits({ describe, it, expect }: TestKit, fixture: StoreFixture): void {
  const ids = (): Promise<string[]> => fixture.ids()

  describe('unknown commits', () => {
    const failAt = (place: string): void =>
      setFailpointHook((at) => {
        if (at === place) throw new Error('cut')
      })

    // Otherwise, a background poll could use up a fault that was meant for a write.
    it('reads and read-only transactions do not trigger the commit failpoints', async () => {
      const reached: string[] = []
      setFailpointHook((at) => void reached.push(at))
      await fixture.store.read(sql`select 1`)
      await fixture.store.transaction((tx) => tx.query(sql`select 1`), { readOnly: true })
      setFailpointHook(undefined)
      expect(reached).toEqual([])
    })

    for (const [when, stored] of Object.entries({ after: ['a'], before: [] }))
      it(`reports COMMIT_UNKNOWN for a failure ${when} COMMIT`, async () => {
        failAt(`store.commit.${when}`)
        const error = await fixture.store.transaction((tx) => put(tx, 'a')).catch((e) => e)
        setFailpointHook(undefined)
        expect(error).toMatchObject({ code: 'COMMIT_UNKNOWN', outcome: 'unknown' })
        expect(await ids()).toEqual(stored)
      })

    it('neither retries nor runs hooks after COMMIT_UNKNOWN', async () => {
      let runs = 0
      let hooks = 0
      failAt('store.commit.after')
      const failed = fixture.store.transaction(async (tx) => {
        runs++
        tx.afterCommit(() => void hooks++)
        await put(tx, 'a')
      })
      expect(await codeOf(failed)).toBe('COMMIT_UNKNOWN')
      expect([runs, hooks]).toEqual([1, 0])
    })
  })
}
