import { silentLog } from 'holdfast'
import { createAdmin } from 'holdfast/admin'
import { holdfast } from 'holdfast/pg'
import { expect, it, onTestFinished } from 'vitest'
import { freshDatabase } from '#support/postgres'
import { explainedPool } from '../system/idle/explained-pool.ts'

const OTHERS = 5_000

async function open() {
  const { url, drop } = await freshDatabase()
  const { pool, statements } = explainedPool(url)
  const hf = holdfast(pool, { log: silentLog })
  onTestFinished(async () => {
    await hf.close()
    await pool.end()
    await drop()
  })
  await hf.migrate()
  const scans = () => [...statements].filter(([, { rows }]) => rows > OTHERS / 10)
  return { hf, pool, statements, scans }
}

it('erases by key or id without reading the finished work of other people', async () => {
  const { hf, pool, statements, scans } = await open()
  const label = hf.job('label', (name: string) => name, { key: (name) => `label for ${name}` })
  const checkout = hf.saga('checkout', (s, name: string) => s.child('label', label, name), { key: String })
  for (const name of ['ann', 'bob']) await checkout.start(hf, name, { id: name })
  await hf.worker([checkout, label]).drain()
  await label.startMany(
    hf,
    Array.from({ length: OTHERS }, (_, n) => ({ input: `${n}` })),
  )
  const work = 'holdfast.holdfast_work'
  await pool.query(
    `update ${work} set phase = 'completed', ended_at_ms = started_at_ms where ended_at_ms is null`,
  )
  await pool.query(`vacuum analyze ${work}`)

  statements.clear()
  for (const filter of [{ workKey: 'ann' }, { workId: 'bob' }])
    await createAdmin(hf).run({ action: 'data.erase', filter }, { actor: 'ann' })
  expect(scans()).toEqual([])
  const { rows } = await pool.query(`select id from ${work} where input is null order by id`)
  expect(rows.map(({ id }) => id)).toEqual(['ann', 'ann/label', 'bob', 'bob/label'])
})

it("erases by subject or id without reading other people's messages, step results and delayed jobs", async () => {
  const { hf, pool, statements, scans } = await open()
  const label = hf.job('label', (name: string) => name, { subject: String })
  await label.startMany(
    hf,
    Array.from({ length: 120 }, () => ({ input: 'ada' })),
  )
  await hf.worker([label]).drain()
  await label.startMany(
    hf,
    Array.from({ length: OTHERS }, (_, n) => ({ input: `${n}`, delayMs: 86_400_000 })),
  )
  const callers = `(select 'order-' || n || '~1x' as caller, n from generate_series(1, ${OTHERS}) as n) as callers`
  // A service in another language may write its JSON with spaces.
  await pool.query(`
    insert into holdfast.holdfast_queue_message
      (topic, partition_no, log_offset, message_id, message_key, payload, headers, published_at_ms, appended_at_ms)
    select 'payments', 0, n, caller, caller, '{}', '{"holdfast-saga"' || (array[':', ' : '])[1 + n % 2] || '"' || caller || '"}', 1, 1
    from ${callers};
    insert into holdfast.holdfast_idempotency_record (scope, id, phase, epoch, result, recorded_at_ms)
    select 'participant/bank', caller, 'charge/do', 1, '"a receipt"', 1 from ${callers};
    analyze`)

  statements.clear()
  for (const filter of [{ subject: 'ada' }, { workId: 'order-1' }, { workId: 'order-2' }])
    await createAdmin(hf).run({ action: 'data.erase', filter }, { actor: 'ada' })
  expect(scans()).toEqual([])
  const { rows } = await pool.query(`
    select
      (select count(*)::int from holdfast.holdfast_work where input is not null) as jobs,
      (select count(*)::int from holdfast.holdfast_queue_message) as messages,
      (select count(*)::int from holdfast.holdfast_idempotency_record where result = '"a receipt"') as results`)
  expect(rows).toEqual([{ jobs: OTHERS, messages: OTHERS - 2, results: OTHERS - 2 }])
})
