import { holdfast } from 'holdfast/pg'
import pg from 'pg'
import { expect, it } from 'vitest'
import { freshHoldfast } from '#support/fresh-holdfast'
import { createCleanup } from '../../../src/admin/cleanup.ts'
import { internalsOf } from '../../../src/api/internals.ts'

const SERIES = 'from generate_series(1, 3000) as i'
const records = (scope: string): string =>
  `insert into holdfast.holdfast_idempotency_record (scope, id, phase, epoch, recorded_at_ms) select '${scope}', i, '', 0, i ${SERIES}`

it('the cleanup passes the dead rows of an old snapshot only now and then, and misses no row', async () => {
  await using db = await freshHoldfast('postgres')
  await db.query(records('first'))
  await db.query(`insert into holdfast.holdfast_queue_message (log_offset, published_at_ms, appended_at_ms, partition_no, topic, message_id, payload, headers, expires_at_ms)
    select i, 1, 1, 0, 'topic ' || i % 2, i, '1', case when i < 3000 then '{"holdfast-retention":"0,0"}' end, case when i < 3000 then 1 end ${SERIES}`)
  const backup = new pg.Client(db.url)
  await backup.connect()
  const pool = new pg.Pool({ connectionString: db.url, max: 1, idleTimeoutMillis: 0 }).on('error', () => {})
  const entriesRead = async (): Promise<number> => {
    await pool.query('select pg_stat_force_next_flush()')
    return Number((await pool.query('select sum(idx_tup_read) from pg_stat_user_indexes')).rows[0].sum)
  }
  try {
    await backup.query('begin isolation level repeatable read; select 1')
    const cleanup = createCleanup(internalsOf('test', holdfast(pool)).store)
    const run = async (times: number): Promise<void> => {
      for (let i = 0; i < times; i++) while (await cleanup.run());
    }
    await run(2)
    expect(await db.query('select from holdfast.holdfast_queue_message')).toHaveLength(1)
    const before = await entriesRead()
    await run(10)
    expect((await entriesRead()) - before).toBeLessThan(1_000)

    await db.query(records('committed late'))
    await run(60)
    expect(await db.query('select from holdfast.holdfast_idempotency_record')).toHaveLength(0)
  } finally {
    await Promise.all([backup.end(), pool.end()])
  }
})

it('a table whose rows cannot be deleted does not stop the cleanup of the others', async () => {
  await using db = await freshHoldfast('postgres')
  await db.query(records('kept'))
  await db.query(
    'create table receipt (scope text, id text, phase text, foreign key (scope, id, phase) references holdfast.holdfast_idempotency_record)',
  )
  await db.query("insert into receipt values ('kept', '1', '')")
  await db.query("insert into holdfast.holdfast_replica_ack values ('change', 'oslo', 1)")
  await expect(createCleanup(internalsOf('test', db.hf).store).run()).rejects.toMatchObject({
    code: 'CONSTRAINT_VIOLATED',
  })
  expect(await db.query('select from holdfast.holdfast_replica_ack')).toEqual([])
})

it('an idle drain needs one connection', async () => {
  await using db = await freshHoldfast('postgres')
  const pool = new pg.Pool({ connectionString: db.url }).on('error', () => {})
  const hf = holdfast(pool)
  try {
    await hf.once({ scope: 'test', idempotencyKey: 'k' }, () => 1)
    expect([await hf.worker([]).drain({ timeoutMs: 200_000 }), pool.totalCount]).toEqual([true, 1])
  } finally {
    await hf.close()
    await pool.end()
  }
})
