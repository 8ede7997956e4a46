import { createLocks } from 'holdfast/lock'
import { expect, it } from 'vitest'
import { freshHoldfast } from '#support/fresh-holdfast'
import { internalsOf } from '../../../src/api/internals.ts'
import {
  enqueueIfEmptyStatement,
  isListed,
  readStatement,
  removeOnlyStatement,
} from '../../../src/concurrency/lock/store/statements.ts'
import { sql } from '../../../src/store/sql/sql.ts'

it('grants and releases a lock without writing to an index, and lists locks without reading old names', async () => {
  await using fresh = await freshHoldfast('postgres')
  const { store } = internalsOf('test', fresh.hf)
  await using locks = createLocks(fresh.hf)
  await locks.withLock('a', () => {})
  const counts = await store.transaction(async (tx) => {
    for (let n = 0; n < 10; n++) {
      await tx.query(
        enqueueIfEmptyStatement(store, {
          name: 'a',
          holder: 'h',
          mode: 'exclusive',
          limit: 1,
          ttlMs: 10_000,
        }),
      )
      await tx.execute(removeOnlyStatement(store, 'a', 'h'))
    }
    const [row] = await tx.query(
      "select n_tup_upd::int as updates, (n_tup_upd - n_tup_hot_upd)::int as indexed from pg_stat_xact_user_tables where relname = 'holdfast_lock'",
    )
    return row
  })
  expect(counts?.updates).toBeGreaterThanOrEqual(20)
  // The indexed value changes only if a new hour begins during the test.
  expect(counts?.indexed).toBeLessThanOrEqual(1)

  await fresh.query(
    "insert into holdfast.holdfast_lock select 'old ' || i, 1, '[]', 0 from generate_series(1, 20000) as i",
  )
  await fresh.query('analyze holdfast.holdfast_lock')
  await using _long = await locks.acquire('long', { ttlMs: 5 * 3_600_000 })
  expect((await locks.list()).map(({ name }) => name)).toEqual(['long'])
  const [explained] = await store.read<{ 'QUERY PLAN': [{ Plan: Record<string, number> }] }>(
    sql`explain (analyze, buffers, format json) ${readStatement(store, isListed(store), 1_000)}`,
  )
  expect(explained?.['QUERY PLAN'][0].Plan['Shared Hit Blocks']).toBeLessThan(20)
})
