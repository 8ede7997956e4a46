import { afterEach, beforeEach, describe, expect, it } from 'vitest'
import { type FreshPool, freshPool } from '#support/postgres'
import { storeOnPool } from '#support/store-at'
import { until } from '#support/wait'
import { migrations } from '../../../src/migrations/index.ts'
import { writeIdempotencyRecord } from '../../../src/primitives/idempotency/record.ts'
import { acquireLease } from '../../../src/primitives/lease/acquire.ts'
import { releaseLeases } from '../../../src/primitives/lease/release.ts'
import { migrate } from '../../../src/store/migrations/migration-runner.ts'
import type { Isolation } from '../../../src/store/sql/dialect.ts'
import type { Store } from '../../../src/store/store.ts'
import { renewLeases } from '../../contracts/base/keepers.ts'
import { join } from '../../store/orm/join.ts'

/** The KEY SHARE lock on a lease must allow renewals but block takeovers, at every isolation level. */
describe('idempotency records under a lease on PostgreSQL', () => {
  let database: FreshPool
  let store: Store
  beforeEach(async () => {
    database = await freshPool({}, 'all tables')
    store = storeOnPool(database.pool)
    await migrate(store, migrations)
  })
  afterEach(() => database.drop())

  const acquire = async (owner: string) => {
    const lease = await acquireLease(store, { scope: 's', name: 'n', owner, ttlMs: 60_000 })
    if (lease === undefined) throw new Error('not acquired')
    return lease
  }
  const records = async () => (await store.query('select id from holdfast_idempotency_record')).length

  const levels: Isolation[] = ['read-committed', 'repeatable-read', 'serializable']
  for (const isolation of levels) {
    for (const renewals of [0, 1, 3]) {
      it(`${isolation}: rejects an idempotency record if, after its snapshot, the lease was renewed ${renewals} times and got a new owner`, async () => {
        const lease = await acquire('a')
        let attempts = 0
        const failed = store.transaction(
          async (tx, attempt) => {
            attempts = attempt
            await tx.query('select count(*) from holdfast_lease') // takes the snapshot
            if (attempt === 1) {
              for (let i = 0; i < renewals; i++)
                await renewLeases(store, { scope: 's', owner: 'a', ttlMs: 60_000 })
              await releaseLeases(store, [lease])
              await acquire('b')
            }
            return await writeIdempotencyRecord(tx, { scope: 'e', id: '1', lease })
          },
          { isolation },
        )
        await expect(failed).rejects.toMatchObject({
          code: 'STALE_EPOCH',
          details: { presented: 1n, current: 2n },
        })
        expect(attempts).toBe(isolation === 'read-committed' ? 1 : 2)
        expect(await records()).toBe(0)
      })
    }

    it(`${isolation}: writes an idempotency record if only renewals follow its snapshot`, async () => {
      const lease = await acquire('a')
      let attempts = 0
      const recorded = await store.transaction(
        async (tx, attempt) => {
          attempts = attempt
          await tx.query('select count(*) from holdfast_lease')
          await renewLeases(store, { scope: 's', owner: 'a', ttlMs: 60_000 })
          await renewLeases(store, { scope: 's', owner: 'a', ttlMs: 60_000 })
          return await writeIdempotencyRecord(tx, { scope: 'e', id: '1', lease })
        },
        { isolation },
      )
      expect(recorded).toEqual({ kind: 'first' })
      expect(attempts).toBe(1)
    })

    it(`${isolation}: an idempotency record of the old epoch waits while a new owner acquires the lease, and is then rejected`, async () => {
      const lease = await acquire('a')
      await releaseLeases(store, [lease])
      const taker = await database.pool.connect()
      try {
        await taker.query('begin')
        await taker.query('select 1 from holdfast_lease for update')
        await taker.query('update holdfast_lease set epoch = epoch + 1')
        const late = store
          .transaction((tx) => writeIdempotencyRecord(tx, { scope: 'e', id: '1', lease }), { isolation })
          .catch((error) => error.code)
        await until(
          async () =>
            (
              await database.pool.query(
                "select 1 from pg_stat_activity where datname = current_database() and wait_event_type = 'Lock' and query like 'insert " +
                  "into%idempotency_record%'",
              )
            ).rowCount,
          { what: 'the idempotency record to wait for the lease row' },
        )
        await taker.query('commit')
        expect(await late).toBe('STALE_EPOCH')
        expect(await records()).toBe(0)
      } finally {
        taker.release()
      }
    })
  }

  it('checks the lease and writes the idempotency record in one statement', async () => {
    const lease = await acquire('a')
    const texts: string[] = []
    const client = await database.pool.connect()
    const query = client.query.bind(client)
    // biome-ignore lint/suspicious/noExplicitAny: pg's overloads
    client.query = ((config: any, ...rest: any[]) => {
      texts.push(typeof config === 'string' ? config : config.text)
      return query(config, ...rest)
      // biome-ignore lint/suspicious/noExplicitAny: see above
    }) as any
    await client.query('begin')
    texts.length = 0
    await join(store, client, (tx) => writeIdempotencyRecord(tx, { scope: 'e', id: '1', lease }))
    await query('commit')
    client.release()
    expect(texts).toHaveLength(1)
    expect(texts[0]).toMatch(/insert into.*for key share.*on conflict \(scope, id, phase\) do nothing/s)
  })
})
