import { silentLog } from 'holdfast'
import { createAdmin } from 'holdfast/admin'
import { holdfast } from 'holdfast/pg'
import { memoryBroker } from 'holdfast/testing'
import pg from 'pg'
import * as v from 'valibot'
import { expect, it, onTestFinished, vi } from 'vitest'
import { freshDatabase } from '#support/postgres'
import { until } from '#support/wait'
import { internalsOf } from '../../../src/api/internals.ts'
import { DueFloor, hasOldSnapshot } from '../../../src/primitives/worker/due-floor.ts'
import { openOldSnapshot, Process, times } from './growth.ts'

const DEAD = 10_000
/** Half of the times are in the past, and half are those of cancelled timers. */
const LEAVE_DEAD_ROWS = `set local search_path = holdfast;
  create temp view dead as select i, i + i / 16 % 2 * 9e12::bigint as at_ms from generate_series(1, ${DEAD}) as i;
  insert into holdfast_work (incarnation, started_at_ms, id, name, phase, due_at_ms, work_key)
    select i, 1, i, 's', 'forward', at_ms, '' from dead;
  update holdfast_work set held_epoch = 1;
  insert into holdfast_outbox_later (name, partition_no, due_at_ms, message_id, topic, payload)
    select name, i % 16, at_ms, i, 't', '' from dead, unnest(array['default', 'other']) as name;
  delete from holdfast_work;
  delete from holdfast_outbox_later`

it('skips dead delayed events under an old snapshot, and still finds work below the floor', async () => {
  const { url, drop } = await freshDatabase('migrated')
  onTestFinished(drop)
  await using process = new Process(url)
  await using _snapshot = await openOldSnapshot(url)
  await process.pool.query(LEAVE_DEAD_ROWS)
  const hf = holdfast(process.pool, { log: silentLog, brokers: { other: () => memoryBroker() } })
  await using _hf = { [Symbol.asyncDispose]: () => hf.close() }
  let [left, inside, mostInside, ids] = [0, 0, 0, 0]
  const topics = [{}, { broker: 'other' }].map((via, i) =>
    hf.topic(`t${i}`, { events: { sent: v.number() }, key: String, ...via }),
  )
  const saga = hf.saga(
    's',
    async (s, waits: boolean) => {
      if (waits) await s.receive('go', { timeoutMs: 3_600_000 })
      await s.step('count', async () => {
        mostInside = Math.max(mostInside, ++inside)
        await process.pool.query('select pg_sleep(0.02)')
        inside--
        left--
      })
    },
    { concurrency: 1 },
  )
  await hf
    .worker([saga, ...topics.map((topic) => topic.consumer('c', { sent: () => void left-- }))], {
      parkDelayMs: 0,
      ttlMs: 60_000,
    })
    .start()
  const rowsRead = () =>
    process.statistic(
      "select sum(idx_tup_read + seq_tup_read) from pg_stat_user_indexes join pg_stat_user_tables t using (relid) where t.relname ~ '_later$'",
    )
  async function rowsOfRound(): Promise<number> {
    const [before, id] = [await rowsRead(), `s${ids++}`]
    left += 5
    await saga.start(hf, true, { id })
    await until(() =>
      process.number(
        `select count(*) from holdfast.holdfast_work where id = '${id}' and waits_for = 'signal'`,
      ),
    )
    await Promise.all([saga.get(id).signal('go', 1), ...times(2, () => saga.start(hf, false))])
    for (const topic of topics) await hf.transaction((tx) => topic.publish(tx, 'sent', 1, { delayMs: 300 }))
    await until(() => left === 0)
    return (await rowsRead()) - before
  }
  // Some rounds come before the snapshot is noticed, or include a full read.
  await until(async () => (await rowsOfRound()) < DEAD / 4, { deadlineMs: 90_000 })
  expect(mostInside).toBe(1)

  // A floor passes an open writer, and returns after its commit.
  const floor = new DueFloor(internalsOf('test', hf).store, 'outbox_later')
  const poll = () =>
    floor.poll(
      async (floorMs) => floorMs,
      () => [],
    )
  await until(poll)
  const late = await process.pool.connect()
  using _ = { [Symbol.dispose]: () => late.release(true) }
  left += 3
  await late.query('begin')
  await saga.start(late, false)
  await topics[0]?.publish(late, 'sent', 1, { delayMs: 1 })
  const dueAtMs = Number(
    (await late.query('select due_at_ms from holdfast.holdfast_outbox_later')).rows[0].due_at_ms,
  )
  await until(async () => (await poll()) > dueAtMs)
  await late.query('commit')
  await until(async () => (await poll()) <= dueAtMs || !floor.maySink)
  expect(floor.ms).toBeLessThanOrEqual(dueAtMs)

  await saga.start(hf, false, { id: 'by hand', delayMs: 3_600_000 })
  await process.pool.query("update holdfast.holdfast_work set due_at_ms = 1 where id = 'by hand'")
  left++
  await hf.transaction(async (tx) => topics[0]?.publish(tx, 'sent', 1, { delayMs: 3_600_000 }))
  await process.pool.query('update holdfast.holdfast_outbox_later set due_at_ms = 1')
  await until(() => left === 0, { deadlineMs: 120_000 })
})

it('runs a retried job before a newer one under an old snapshot', async () => {
  const { url, drop } = await freshDatabase('migrated')
  onTestFinished(drop)
  await using process = new Process(url)
  await using operator = new Process(url)
  await using _snapshot = await openOldSnapshot(url)
  const hf = process.open()
  let sent: string[] | undefined
  const mail = hf.saga('mail', (s) =>
    s.step('send', () => {
      if (sent === undefined) throw Object.assign(new Error('no such address'), { final: true })
      sent.push(s.sagaId)
    }),
  )
  await hf.worker([mail]).start()
  const ids = ['a', 'b', 'c']
  for (const id of ids) await expect(mail.run(undefined, { id })).rejects.toThrow('no such address')
  await until(() => hasOldSnapshot(internalsOf('test', hf).store))
  sent = []
  const admin = createAdmin(operator.open())
  for (const id of ids) {
    await admin.run({ action: 'work.retry', filter: { ids: [id] } }, { actor: 'ada' })
    await mail.run(undefined, { delayMs: 500 })
    expect(sent).toContain(id)
  }
})

it('claims a saga by its id, although the statistics call the index of due sagas empty', async () => {
  using query = vi.spyOn(pg.Client.prototype, 'query')
  const { url, drop } = await freshDatabase('migrated')
  onTestFinished(drop)
  await using process = new Process(url)
  await process.pool.query(`insert into holdfast.holdfast_work (incarnation, started_at_ms, ended_at_ms, id, name, phase)
    select i, 1, 9e12, i, 's', 'completed' from generate_series(1, 2000) as i`)
  await process.pool.query('vacuum analyze holdfast.holdfast_work')
  const hf = holdfast(process.pool)
  await using _hf = { [Symbol.asyncDispose]: () => hf.close() }
  const saga = hf.saga('s', async () => {}, { concurrency: 1 })
  await saga.start(hf, undefined)
  await hf.worker([saga]).drain()
  const sent = query.mock.calls.map(([one]) => one as unknown as pg.QueryConfig)
  const claim = sent.find(({ text }) => text?.includes('set begun = 1'))
  const plan = JSON.stringify((await process.pool.query(`explain ${claim?.text}`, claim?.values)).rows)
  expect(new Set(plan.match(/holdfast_work_(?!signal|call)\w+/g))).toEqual(new Set(['holdfast_work_pkey']))
})
