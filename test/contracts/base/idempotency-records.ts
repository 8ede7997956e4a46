import { pruneEffects } from '../../../packages/holdfast/src/primitives/idempotency/prune.ts'
import { recordEffect, recordEffects } from '../../../packages/holdfast/src/primitives/idempotency/record.ts'
import { once, storeEffectResult } from '../../../packages/holdfast/src/primitives/idempotency/result.ts'
import type { Lease } from '../../../packages/holdfast/src/primitives/lease/lease.ts'
import { sql } from '../../../packages/holdfast/src/store/sql/sql.ts'
import type { OwnTransaction, Store } from '../../../packages/holdfast/src/store/store.ts'
import { codeOf } from '../code-of.ts'
import type { TestKit } from '../test-kit.ts'
import { acquire, type BaseUnderTest, passTime } from './fixture.ts'
import { renewLeases } from './keepers.ts'

export function describeIdempotencyRecords({ describe, it, expect }: TestKit, fixture: BaseUnderTest): void {
  describe('idempotency records', () => {
    const key = { scope: 'inbox/pay', id: 'm1' }
    const record = (at: Store, options: Parameters<typeof recordEffect>[1]) =>
      at.transaction((tx) => recordEffect(tx, options))
    const stored = async (): Promise<string[]> =>
      (
        await fixture.other.query<{ id: string }>(
          sql`select id from ${fixture.store.table('idempotency_record')} order by id`,
        )
      ).map((row) => row.id)

    it('returns `first` for a new idempotency record, and the stored result for a duplicate', async () => {
      await fixture.store.transaction(async (tx) => {
        expect(await recordEffect(tx, key)).toEqual({ kind: 'first' })
        await storeEffectResult(tx, key, '{"a":1}')
      })
      expect(await record(fixture.other, key)).toEqual({ kind: 'repeated', result: '{"a":1}', epoch: 0n })
      expect(await record(fixture.other, { ...key, phase: 'compensate' })).toEqual({ kind: 'first' })
      expect(await record(fixture.other, { ...key, scope: 'inbox/ship' })).toEqual({ kind: 'first' })
    })

    it('detects a duplicate within one transaction', async () => {
      await fixture.store.transaction(async (tx) => {
        await recordEffect(tx, key)
        expect(await recordEffect(tx, key)).toMatchObject({ kind: 'repeated' })
      })
    })

    it('writes an idempotency record again after a rollback', async () => {
      const failed = fixture.store.transaction(async (tx) => {
        await recordEffect(tx, key)
        throw new Error('compensate')
      })
      await failed.catch(() => {})
      expect(await record(fixture.other, key)).toEqual({ kind: 'first' })
    })

    it('returns `first` to exactly one of several concurrent transactions', async () => {
      for (let round = 1; round <= 40; round++) {
        const answers = await Promise.all(
          [fixture.store, fixture.other, fixture.store, fixture.other].map((at) =>
            record(at, { ...key, id: `r${round}` }),
          ),
        )
        expect(answers.filter((answer) => answer.kind === 'first')).toHaveLength(1)
      }
    })

    it('splits a batch into new ids and duplicates with their stored results', async () => {
      await fixture.store.transaction(async (tx) => {
        await recordEffect(tx, { ...key, id: 'b' })
        await storeEffectResult(tx, { ...key, id: 'b' }, '7')
      })
      const batch = await fixture.store.transaction((tx) =>
        recordEffects(tx, { scope: key.scope, ids: ['c', 'b', 'a'] }),
      )
      expect([...batch.first].sort()).toEqual(['a', 'c'])
      expect([...batch.repeated]).toEqual([['b', { result: '7', epoch: 0n }]])
      expect(
        await fixture.store.transaction((tx) => recordEffects(tx, { scope: key.scope, ids: [] })),
      ).toMatchObject({ first: new Set() })
      const twice = fixture.store.transaction((tx) =>
        recordEffects(tx, { scope: key.scope, ids: ['d', 'd'] }),
      )
      expect(await codeOf(twice)).toBe('CONFIG_INVALID')
    })

    it('records each id once, without a deadlock, if two batches have opposite orders', async () => {
      for (let round = 1; round <= 20; round++) {
        const ids = Array.from({ length: 8 }, (_, i) => `${round}-${i}`)
        const run = (at: Store, list: string[]) =>
          at.transaction((tx) => recordEffects(tx, { scope: 'batch', ids: list }), {
            retry: { maxAttempts: 1 },
          })
        const [one, two] = await Promise.all([
          run(fixture.store, ids),
          run(fixture.other, [...ids].reverse()),
        ])
        expect(one.first.size + two.first.size).toBe(8)
      }
    })

    it('accepts a lease while its epoch is current, even after it has expired', async () => {
      const lease = (await acquire(fixture.store, 'a')) as Lease
      expect(await record(fixture.store, { ...key, lease })).toEqual({ kind: 'first' })
      expect(await record(fixture.other, { ...key, lease })).toEqual({
        kind: 'repeated',
        result: null,
        epoch: 1n,
      })
      await passTime(fixture.store, 60_001)
      expect(await record(fixture.store, { ...key, id: 'm2', lease })).toEqual({ kind: 'first' })
    })

    it('refuses the old epoch after a takeover, and stores nothing', async () => {
      const lease = (await acquire(fixture.store, 'a')) as Lease
      await record(fixture.store, { ...key, id: 'done', lease })
      await passTime(fixture.store, 60_001)
      const next = (await acquire(fixture.other, 'b')) as Lease
      for (const id of ['done', 'new']) {
        const error = await record(fixture.store, { ...key, id, lease }).catch((e) => e)
        expect(error).toMatchObject({
          code: 'STALE_EPOCH',
          outcome: 'not-applied',
          details: { presented: 1n, current: 2n },
        })
      }
      const batch = (ids: string[]) =>
        fixture.store.transaction((tx) => recordEffects(tx, { scope: key.scope, ids, lease }))
      expect(await codeOf(batch(['new', 'newer']))).toBe('STALE_EPOCH')
      expect(await codeOf(batch(['done']))).toBe('STALE_EPOCH')
      expect(await stored()).toEqual(['done'])
      expect(await record(fixture.other, { ...key, id: 'done', lease: next })).toMatchObject({
        kind: 'repeated',
      })
      expect(await record(fixture.other, { ...key, id: 'new', lease: next })).toEqual({ kind: 'first' })
    })

    it('a lease that does not exist is refused', async () => {
      const error = await record(fixture.store, {
        ...key,
        lease: { scope: 's', name: 'none', epoch: 1n },
      }).catch((e) => e)
      expect(error).toMatchObject({ code: 'STALE_EPOCH', details: { current: undefined } })
      expect(await stored()).toEqual([])
    })

    it('blocks a takeover until the transaction ends, but does not block renewals', async () => {
      const lease = (await acquire(fixture.store, 'a')) as Lease
      let takeOver: Promise<Lease | undefined> | undefined
      const order: string[] = []
      await fixture.store.transaction(async (tx) => {
        await recordEffect(tx, { ...key, lease })
        if (!fixture.store.dialect.singleWriter) {
          expect(await renewLeases(fixture.other, { scope: 's', owner: 'a', ttlMs: 60_000 })).toHaveLength(1)
          await fixture.other.execute(sql`update ${fixture.store.table('lease')} set until_ms = 1`)
        } else {
          await tx.execute(sql`update ${fixture.store.table('lease')} set until_ms = 1`)
        }
        takeOver = acquire(fixture.other, 'b').finally(() => order.push('taken over'))
        // Wait long enough for the takeover to finish if nothing blocked it.
        await fixture.store.clock.sleep(100)
        order.push('committing')
      })
      expect(await takeOver).toMatchObject({ epoch: 2n })
      expect(order).toEqual(['committing', 'taken over'])
    })

    it('refuses an attempt whose epoch is below the recorded epoch', async () => {
      await record(fixture.store, { ...key, epoch: 2n ** 53n + 1n })
      expect(await codeOf(record(fixture.other, { ...key, epoch: 2n ** 53n }))).toBe('STALE_EPOCH')
      expect(await record(fixture.other, { ...key, epoch: 2n ** 53n + 1n })).toMatchObject({
        kind: 'repeated',
        epoch: 2n ** 53n + 1n,
      })
      expect(await record(fixture.other, { ...key, epoch: 2n ** 62n })).toMatchObject({ kind: 'repeated' })
    })

    it('`once` runs the work only once and returns its result every time', async () => {
      let runs = 0
      const pay = (tx: OwnTransaction) =>
        once(tx, key, async () => ({ paid: ++runs, at: new Date(0), note: undefined }))
      const first = await fixture.store.transaction(pay)
      const second = await fixture.other.transaction(pay)
      expect(first).toEqual({ kind: 'first', result: { paid: 1, at: '1970-01-01T00:00:00.000Z' } })
      expect(second).toEqual({ ...first, kind: 'repeated' })
      const nothing = (tx: OwnTransaction) => once(tx, { ...key, id: 'void' }, async () => {})
      expect(await fixture.store.transaction(nothing)).toEqual({ kind: 'first', result: null })
      expect(await fixture.store.transaction(nothing)).toEqual({ kind: 'repeated', result: null })
    })

    it('`once` writes no idempotency record if the work fails and the caller catches the error', async () => {
      await fixture.store.transaction(async (tx) => {
        const failed = once(tx, key, () => Promise.reject(new Error('no money')))
        await failed.catch(() => {})
      })
      const unfit = fixture.store.transaction((tx) => once(tx, { ...key, id: 'unfit' }, async () => 1n))
      expect(await codeOf(unfit)).toBe('PAYLOAD_INVALID')
      expect(await stored()).toEqual([])
    })

    it('refuses to store a result for an idempotency record that was not recorded', async () => {
      expect(await codeOf(fixture.store.transaction((tx) => storeEffectResult(tx, key, '1')))).toBe(
        'CONFIG_INVALID',
      )
    })

    it('prunes only idempotency records older than `olderThanMs`, in batches', async () => {
      const ids = Array.from({ length: 25 }, (_, i) => `old${i}`)
      await fixture.store.transaction((tx) => recordEffects(tx, { scope: key.scope, ids }))
      await fixture.store.execute(
        sql`update ${fixture.store.table('idempotency_record')} set recorded_at_ms = recorded_at_ms - 5000`,
      )
      await record(fixture.store, { ...key, id: 'young' })
      await record(fixture.store, { scope: 'else', id: 'old' })
      const prune = (maxBatches: number) =>
        pruneEffects(fixture.other, { scope: key.scope, olderThanMs: 4_000, limit: 10, maxBatches })
      expect(await prune(1)).toBe(10)
      expect(await prune(10)).toBe(15)
      expect(await stored()).toEqual(['old', 'young'])
    })
  })
}
