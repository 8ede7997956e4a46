import { fence } from '#support/on-store'
import { sql } from '../../../src/store/sql/sql.ts'
import type { Store } from '../../../src/store/store.ts'
import { codeOf } from '../code-of.ts'
import type { TestKit } from '../test-kit.ts'
import type { BaseUnderTest } from './fixture.ts'

export function describeFence({ describe, it, expect }: TestKit, fixture: BaseUnderTest): void {
  describe('fence', () => {
    const present = (at: Store, token: bigint, holder = 'a', resource = 'account/1') =>
      at.transaction((tx) => fence(tx, { resource, token, holder }))

    it('accepts tokens that do not decrease, and rejects lower ones', async () => {
      await present(fixture.store, 5n)
      await present(fixture.store, 5n)
      await present(fixture.other, 7n, 'b')
      const error = await present(fixture.store, 6n).catch((e) => e)
      expect(error).toMatchObject({
        code: 'STALE_FENCE',
        outcome: 'not-applied',
        details: { resource: 'account/1', presented: 6n, current: 7n },
      })
      await present(fixture.store, 1n, 'a', 'account/2')
    })

    it('rejects an equal token from another holder', async () => {
      await present(fixture.store, 5n, 'a')
      expect(await codeOf(present(fixture.other, 5n, 'b'))).toBe('STALE_FENCE')
      await present(fixture.store, 5n, 'a')
    })

    it('ignores a token whose transaction was rolled back', async () => {
      const failed = fixture.store.transaction(async (tx) => {
        await fence(tx, { resource: 'account/1', token: 9n, holder: 'a' })
        throw new Error('undo')
      })
      await failed.catch(() => {})
      await present(fixture.other, 3n, 'b')
    })

    it('distinguishes consecutive tokens above 2^53', async () => {
      await present(fixture.store, 2n ** 53n + 1n)
      expect(await codeOf(present(fixture.store, 2n ** 53n))).toBe('STALE_FENCE')
      await present(fixture.store, 2n ** 63n - 1n)
      expect(await codeOf(present(fixture.store, 2n ** 63n))).toBe('CONFIG_INVALID')
      expect(await codeOf(present(fixture.store, -1n))).toBe('CONFIG_INVALID')
    })

    it('blocks a stale holder until the next holder commits, and then rejects it', async () => {
      await present(fixture.store, 1n)
      let stale: Promise<unknown> | undefined
      const order: string[] = []
      await fixture.store.transaction(async (tx) => {
        await fence(tx, { resource: 'account/1', token: 2n, holder: 'b' })
        stale = codeOf(present(fixture.other, 1n)).finally(() => order.push('refused'))
        // Wait long enough for the stale holder's call to finish if nothing blocked it.
        await fixture.store.clock.sleep(100)
        order.push('committing')
      })
      expect(await stale).toBe('STALE_FENCE')
      expect(order).toEqual(['committing', 'refused'])
    })

    it('the accepted tokens never decrease if holders write concurrently', async () => {
      await fixture.store.execute('create table accepted (seq integer primary key, token bigint not null)')
      let seq = 0
      const write = (at: Store, token: bigint) =>
        at.transaction(async (tx) => {
          await fence(tx, { resource: 'account/1', token, holder: `h${token}` })
          await tx.execute(sql`insert into accepted (seq, token) values (${++seq}, ${token})`)
        })
      const tokens = Array.from({ length: 40 }, (_, i) => BigInt((i * 17) % 40))
      await Promise.allSettled(tokens.map((token, i) => write(i % 2 ? fixture.store : fixture.other, token)))
      const rows = await fixture.store.query<{ token: unknown }>('select token from accepted order by seq')
      const accepted = rows.map((row) => Number(row.token))
      expect(accepted).toEqual([...accepted].sort((a, b) => a - b))
      expect(accepted.at(-1)).toBe(39)
    })
  })
}
