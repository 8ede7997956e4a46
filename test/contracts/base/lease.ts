import type { Clock } from '../../../src/core/time/clock.ts'
import { acquireLease } from '../../../src/primitives/lease/acquire.ts'
import type { Lease } from '../../../src/primitives/lease/lease.ts'
import { listLeases } from '../../../src/primitives/lease/list.ts'
import { releaseLeases } from '../../../src/primitives/lease/release.ts'
import { sql } from '../../../src/store/sql/sql.ts'
import type { TestKit } from '../test-kit.ts'
import { acquire, type BaseUnderTest, passTime } from './fixture.ts'
import { renewLeases } from './keepers.ts'

export function describeLease({ describe, it, expect }: TestKit, fixture: BaseUnderTest): void {
  describe('lease', () => {
    it('grants epoch 1 to the first owner and rejects other owners', async () => {
      const before = fixture.store.clock.monotonic()
      const lease = await acquire(fixture.store, 'a')
      expect(lease).toMatchObject({
        scope: 's',
        name: 'n',
        owner: expect.stringMatching(/^a:/),
        epoch: 1n,
        ttlMs: 60_000,
      })
      expect(lease?.validUntilMs).toBeGreaterThan(before + 59_000)
      expect(lease?.validUntilMs).toBeLessThanOrEqual(fixture.store.clock.monotonic() + 60_000)
      expect(await acquire(fixture.other, 'b')).toBeUndefined()
      expect(await acquire(fixture.other, 'b', 'another')).toMatchObject({ epoch: 1n })
    })

    it('keeps the epoch if the holder acquires the lease again', async () => {
      await acquire(fixture.store, 'a')
      expect(await acquire(fixture.store, 'a')).toMatchObject({ epoch: 1n })
    })

    it('raises the epoch each time an expired lease is acquired, even by the same owner', async () => {
      await acquire(fixture.store, 'a')
      await passTime(fixture.store, 60_001)
      expect(await acquire(fixture.other, 'b')).toMatchObject({
        owner: expect.stringMatching(/^b:/),
        epoch: 2n,
      })
      await passTime(fixture.store, 60_001)
      expect(await acquire(fixture.other, 'b')).toMatchObject({
        owner: expect.stringMatching(/^b:/),
        epoch: 3n,
      })
    })

    it('renews all unexpired leases of the owner and keeps their epochs', async () => {
      await acquire(fixture.store, 'a', 'ended')
      await passTime(fixture.store, 60_001)
      for (const name of ['x', 'y']) await acquire(fixture.store, 'a', name)
      await acquire(fixture.store, 'b', 'z')
      await passTime(fixture.store, 50_000)
      const renewedAtMs = performance.now()
      const renewed = await renewLeases(fixture.store, { scope: 's', owner: 'a', ttlMs: 60_000 })
      expect(renewed.map(({ name, epoch }) => [name, epoch])).toEqual([
        ['x', 1n],
        ['y', 1n],
      ])
      const left = new Map((await listLeases(fixture.other, { scope: 's' })).map((l) => [l.name, l.leftMs]))
      expect(left.get('x')).toBeGreaterThan(59_000 - (performance.now() - renewedAtMs))
      expect(left.get('z')).toBeLessThanOrEqual(10_000)
      expect(left.get('ended')).toBe(0)
    })

    it('grants a released lease immediately with the next epoch, and ignores a stale release', async () => {
      const first = (await acquire(fixture.store, 'a')) as Lease
      expect(await releaseLeases(fixture.store, [first])).toBe(true)
      const second = (await acquire(fixture.other, 'b')) as Lease
      expect(second.epoch).toBe(2n)
      expect(await releaseLeases(fixture.store, [first])).toBe(false)
      expect(await releaseLeases(fixture.store, [{ ...second, epoch: 1n }])).toBe(false)
      expect(await acquire(fixture.store, 'a')).toBeUndefined()
    })

    it('owners with the same label in two processes are different owners', async () => {
      const lease = (await acquire(fixture.store, 'a')) as Lease
      const { owner } = lease
      await fixture.store.execute(
        sql`update ${fixture.store.table('lease')} set owner = ${owner.replace(/.$/, (last) => (last === '0' ? '1' : '0'))}`,
      )
      expect(await acquire(fixture.store, 'a')).toBeUndefined()
      expect(await renewLeases(fixture.store, { scope: 's', owner: 'a', ttlMs: 60_000 })).toEqual([])
    })

    it('grants the lease to exactly one of two concurrent owners, with increasing epochs', async () => {
      let epoch = 0n
      for (let round = 1; round <= 100; round++) {
        const got = await Promise.all([
          acquire(fixture.store, `a${round}`),
          acquire(fixture.other, `b${round}`),
        ])
        const won = got.filter((lease) => lease !== undefined)
        expect(won).toHaveLength(1)
        expect(won[0]?.epoch).toBe(epoch + 1n)
        epoch += 1n
        await passTime(fixture.store, 60_001)
      }
    })

    it('expires leases by the clock of the store, not by the clocks of the processes', async () => {
      const skewed = (ms: number): Clock => ({
        ...fixture.store.clock,
        now: () => Date.now() + ms,
        monotonic: () => performance.now() + ms,
      })
      const ahead = fixture.withClock(skewed(3_600_000))
      const behind = fixture.withClock(skewed(-3_600_000))
      const lease = await acquire(behind, 'a')
      expect(lease?.validUntilMs).toBeLessThan(performance.now() - 3_600_000 + 60_001)
      expect(await acquire(ahead, 'b')).toBeUndefined()
      expect(await renewLeases(behind, { scope: 's', owner: 'a', ttlMs: 60_000 })).toHaveLength(1)
      await passTime(fixture.store, 60_001)
      expect(await renewLeases(behind, { scope: 's', owner: 'a', ttlMs: 60_000 })).toEqual([])
      expect(await acquire(ahead, 'b')).toMatchObject({ epoch: 2n })
    })

    it('increments epochs above 2^31 and 2^53', async () => {
      for (const epoch of [2n ** 31n, 2n ** 53n, 2n ** 53n + 1n]) {
        await acquire(fixture.store, 'a')
        await fixture.store.execute(
          sql`update ${fixture.store.table('lease')} set epoch = ${epoch}, until_ms = 0`,
        )
        expect(await acquire(fixture.store, 'a')).toMatchObject({ epoch: epoch + 1n })
      }
    })

    it('preserves quotes and Unicode characters in names', async () => {
      const name = `o'Brien "x" \\ ; -- ü 漢字 🦊`
      expect(
        await acquireLease(fixture.store, { scope: name, name, owner: name, ttlMs: 60_000 }),
      ).toMatchObject({
        scope: name,
        name,
        owner: expect.stringContaining(name),
      })
      expect(await renewLeases(fixture.store, { scope: name, owner: name, ttlMs: 60_000 })).toHaveLength(1)
    })
  })
}
