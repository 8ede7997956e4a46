import { expect, it, onTestFinished } from 'vitest'
import { freshDatabase } from '../support/postgres.ts'
import { until } from '../support/wait.ts'
import { openSnapshot, Process } from './growth.ts'

it('skips dead sagas under an old snapshot, and still runs a saga below the floor', async () => {
  const { url, drop } = await freshDatabase('migrated')
  onTestFinished(drop)
  await using process = new Process(url)
  await using _snapshot = await openSnapshot(url)
  const hf = process.open()
  let runs = 0
  const saga = hf.saga('s', async (s) => {
    await s.sleep('rest', 50)
    await s.step('count', () => void runs++)
  })
  await process.pool.query(
    'do $$ begin for i in 1..10001 loop perform txid_current(); rollback; end loop; end $$',
  )
  await process.pool.query(`insert into holdfast.holdfast_saga (incarnation, started_at_ms, id, name, partition_name, state, due_at_ms)
    select i, 1, i, 's', 's/' || i % 16, 'running', i from generate_series(1, 10000) as i`)
  await process.pool.query('delete from holdfast.holdfast_saga')
  await hf.worker([saga], { sagas: { parkDelayMs: 0 } }).start()
  const read = () =>
    process.statistic(
      "select sum(idx_tup_read + seq_tup_read) from pg_stat_user_indexes join pg_stat_user_tables t using (relid) where t.relname = 'holdfast_saga'",
    )
  const costs: number[] = []
  for (let n = 1; n <= 8; n++) {
    const before = await read()
    await saga.start(hf, undefined, { delayMs: 1 })
    await until(() => runs === n)
    costs.push((await read()) - before)
  }
  expect(Math.min(...costs)).toBeLessThan(500)

  await saga.start(hf, undefined, { id: 'late', delayMs: 3_600_000 })
  await process.pool.query("update holdfast.holdfast_saga set due_at_ms = 1 where id = 'late'")
  await until(() => runs === 9)
})
