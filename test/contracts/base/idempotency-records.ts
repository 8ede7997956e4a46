import { recordExpiry } from '../../../src/primitives/idempotency/expiry.ts'
import {
  storeRecordResult,
  writeIdempotencyRecord,
  writeIdempotencyRecords,
} from '../../../src/primitives/idempotency/record.ts'
import type { Lease } from '../../../src/primitives/lease/lease.ts'
import { Cleanup } from '../../../src/primitives/worker/expiry.ts'
import { sql } from '../../../src/store/sql/sql.ts'
import type { Store } from '../../../src/store/store.ts'
import { codeOf } from '../code-of.ts'
import type { TestKit } from '../test-kit.ts'
import { acquire, type BaseUnderTest, passTime } from './fixture.ts'
import { renewLeases } from './keepers.ts'

export function describeIdempotencyRecords({ describe, it, expect }: TestKit, fixture: BaseUnderTest): void {
  describe('idempotency records', () => {
    const key = { scope: 'inbox/pay', id: 'm1' }
    const record = (at: Store, options: Parameters<typeof writeIdempotencyRecord>[1]) =>
      at.transaction((tx) => writeIdempotencyRecord(tx, options))
    const stored = async (): Promise<string[]> =>
      (
        await fixture.other.query<{ id: string }>(
          sql`select id from ${fixture.store.table('idempotency_record')} order by id`,
        )
      ).map((row) => row.id)

    it('returns `first` for a new idempotency record, and the stored result for a duplicate', async () => {
      await fixture.store.transaction(async (tx) => {
        expect(await writeIdempotencyRecord(tx, key)).toEqual({ kind: 'first' })
        await storeRecordResult(tx, key, '{"a":1}')
      })
      expect(await record(fixture.other, key)).toEqual({ kind: 'repeated', result: '{"a":1}', epoch: 0n })
      expect(await record(fixture.other, { ...key, phase: 'compensate' })).toEqual({ kind: 'first' })
      expect(await record(fixture.other, { ...key, scope: 'inbox/ship' })).toEqual({ kind: 'first' })
    })

    it('detects a duplicate within one transaction', async () => {
      await fixture.store.transaction(async (tx) => {
        await writeIdempotencyRecord(tx, key)
        expect(await writeIdempotencyRecord(tx, key)).toMatchObject({ kind: 'repeated' })
      })
    })

    it('writes an idempotency record again after a rollback', async () => {
      const failed = fixture.store.transaction(async (tx) => {
        await writeIdempotencyRecord(tx, key)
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
        await writeIdempotencyRecord(tx, { ...key, id: 'b' })
        await storeRecordResult(tx, { ...key, id: 'b' }, '7')
      })
      const batch = await fixture.store.transaction((tx) =>
        writeIdempotencyRecords(tx, { scope: key.scope, ids: ['c', 'b', 'a'] }),
      )
      expect([...batch.first].sort()).toEqual(['a', 'c'])
      expect([...batch.repeated]).toEqual([['b', { result: '7', epoch: 0n }]])
      expect(
        await fixture.store.transaction((tx) => writeIdempotencyRecords(tx, { scope: key.scope, ids: [] })),
      ).toMatchObject({ first: new Set() })
    })

    it('records each id once, without a deadlock, if two batches have opposite orders', async () => {
      for (let round = 1; round <= 20; round++) {
        const ids = Array.from({ length: 8 }, (_, i) => `${round}-${i}`)
        const run = (at: Store, list: string[]) =>
          at.transaction((tx) => writeIdempotencyRecords(tx, { scope: 'batch', ids: list }), {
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

    it('rejects the old epoch after another owner has acquired the lease, and stores nothing', async () => {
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
        fixture.store.transaction((tx) => writeIdempotencyRecords(tx, { scope: key.scope, ids, lease }))
      expect(await codeOf(batch(['new', 'newer']))).toBe('STALE_EPOCH')
      expect(await codeOf(batch(['done']))).toBe('STALE_EPOCH')
      expect(await stored()).toEqual(['done'])
      expect(await record(fixture.other, { ...key, id: 'done', lease: next })).toMatchObject({
        kind: 'repeated',
      })
      expect(await record(fixture.other, { ...key, id: 'new', lease: next })).toEqual({ kind: 'first' })
    })

    it('a lease that does not exist is rejected', async () => {
      const error = await record(fixture.store, {
        ...key,
        lease: { scope: 's', name: 'none', epoch: 1n },
      }).catch((e) => e)
      expect(error).toMatchObject({ code: 'STALE_EPOCH', details: { current: undefined } })
      expect(await stored()).toEqual([])
    })

    it('keeps other owners from acquiring the lease until the transaction ends, but does not block renewals', async () => {
      const lease = (await acquire(fixture.store, 'a')) as Lease
      let takeOver: Promise<Lease | undefined> | undefined
      const order: string[] = []
      await fixture.store.transaction(async (tx) => {
        await writeIdempotencyRecord(tx, { ...key, lease })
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

    it('prunes only idempotency records that have expired, in batches', async () => {
      const ids = Array.from({ length: 1_025 }, (_, i) => `old${i}`)
      await fixture.store.transaction((tx) =>
        writeIdempotencyRecords(tx, { scope: key.scope, ids, retentionMs: 4_000 }),
      )
      await fixture.store.execute(
        sql`update ${fixture.store.table('idempotency_record')} set recorded_at_ms = recorded_at_ms - 5000`,
      )
      await record(fixture.store, { ...key, id: 'young' })
      await record(fixture.store, { scope: 'else', id: 'old' })
      for (const hasMore of [true, false])
        expect(await new Cleanup(fixture.other, [recordExpiry]).run()).toBe(hasMore)
      expect(await stored()).toEqual(['old', 'young'])
    })
  })
}
