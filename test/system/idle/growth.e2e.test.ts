/** @module-tag slow */
import { setTimeout as sleep } from 'node:timers/promises'
import { createAdmin } from 'holdfast/admin'
import pg from 'pg'
import * as v from 'valibot'
import { beforeEach, expect, it } from 'vitest'
import { replacementIfOlderThan } from '#support/packages/postgres-release'
import { freshDatabase } from '#support/postgres'
import { startPostgres } from '#support/postgres-server'
import { until } from '#support/wait'
import {
  idleDrain,
  idleLeaders,
  idleStores,
  idleWrites,
  openSnapshot,
  Process,
  pagesBesideIdle,
  standbyStatements,
  startEvents,
  times,
  underSnapshot,
} from './growth.ts'

/**
 * Commits 10,001 transactions, each of which inserts five rows and deletes them. Rows that were rolled back
 * would not do, because autovacuum can remove them in spite of an old snapshot.
 */
const LEAVE_DEAD_ROWS = `do $$ begin for i in 1..10001 loop
  insert into holdfast.holdfast_queue_pending select i, n, 0, 0 from generate_series(1, 5) as n;
  delete from holdfast.holdfast_queue_pending where group_id = i;
  commit;
end loop; end $$`

let url: string
beforeEach(async () => {
  const database = await freshDatabase('migrated')
  url = database.url
  return database.drop
})

it('reads few pages for an event under an old snapshot', async () => {
  await using process = new Process(url)
  const { first, last } = await underSnapshot(url, 8_000, process, await startEvents(process))
  expect(last).toBeLessThan(3 * first)
})

it('names the session of a snapshot that hurts', async () => {
  await using process = new Process(url)
  await using _snapshot = await openSnapshot(url)
  const admin = createAdmin(process.open())
  const find = async () => (await admin.overview()).warnings.find(({ kind }) => kind === 'snapshot')
  expect(await find()).toBeUndefined()
  await process.pool.query(LEAVE_DEAD_ROWS)
  expect((await until(find)).found).toMatch(/^session \d+ \(backup\) has kept a snapshot open for/)
})

it('names a forgotten transaction that has written, and not the sessions that began after it', async () => {
  const open = async (name: string) => {
    const client = new pg.Client({ connectionString: url, application_name: name })
    await client.connect()
    return { client, [Symbol.asyncDispose]: () => client.end() }
  }
  // Every later snapshot is as old as the forgotten transaction. One connects before it and one after it,
  // so that the order of the sessions cannot decide.
  await using before = await open('report')
  await using forgotten = await open('forgotten')
  await using after = await open('report')
  await using process = new Process(url)
  await forgotten.client.query('begin isolation level repeatable read; select txid_current()')
  await process.pool.query(LEAVE_DEAD_ROWS)
  for (const { client } of [before, after])
    await client.query('begin isolation level repeatable read; select 1')
  const admin = createAdmin(process.open())
  const { found } = await until(async () =>
    (await admin.overview()).warnings.find(({ kind }) => kind === 'snapshot'),
  )
  expect(found).toMatch(/^session \d+ \(forgotten\)/)
})

it('does not read for idle consumers', async () => {
  const alone = await pagesBesideIdle(url, 0)
  expect(await pagesBesideIdle(url, 20)).toBeLessThan(2 * alone)
})

it('does not wake standby workers', async () => {
  expect(await standbyStatements(url)).toBeLessThan(3)
})

it('shares one listener among the stores of a pool', async () => {
  expect((await idleStores(url, 6, 500)).connections).toBeLessThanOrEqual(12)
})

it('writes no row for each idle consumer', async () => {
  expect(await idleWrites(url, 10, 'select sum(n_tup_upd) from pg_stat_user_tables')).toBeLessThan(12)
})

it('sends no statement for each idle leader', async () => {
  expect(await idleLeaders(url, 8_000)).toBeLessThan(15)
})

it('leases nothing in an idle drain', async () => {
  expect(await idleDrain(url)).toBeLessThan(100)
})

it('wakes the saga runner of another process without a poll', async () => {
  await using web = new Process(url)
  await using runner = new Process(url)
  const hf = runner.open()
  const define = (on: typeof hf) => on.saga('s', async () => 'done')
  void hf.worker([define(hf)], { pollIntervalMs: 600_000 }).start()
  const saga = define(web.open())
  for (let i = 0; i < 5; i++) expect(await saga.run(undefined)).toBe('done')
})

it('sends the result of once, and the row of a step, with COMMIT', async () => {
  await using process = new Process(url)
  const hf = process.open()
  const saga = hf.saga('s', async (s) => {
    for (let i = 0; i < 50; i++)
      await s.transaction(`t${i}`, async (tx) => void (await tx.query('select $1::int', [i])))
  })
  await hf.once({ scope: 'test', idempotencyKey: 'first' }, () => 1)
  process.sent.length = 0
  await hf.once(
    { scope: 'test', idempotencyKey: 'second' },
    async (tx) => void (await tx.query('select $1::int', [1])),
  )
  expect(process.sent).toHaveLength(3)
  await hf.worker([saga]).start()
  process.sent.length = 0
  await saga.run(undefined)
  expect(process.sent.length / 50).toBeLessThan(2.6)
})

it('needs at most 4.3 round trips and 1,500 bytes of WAL for a message', async () => {
  // Older versions do not count the WAL of each session.
  await using server = await startPostgres({}, replacementIfOlderThan(18))
  await using process = new Process(server.url)
  await process.open().migrate()
  await process.pool.query('create table entry (id integer primary key)')
  let handled = 0
  const INSERT = 'insert into entry values ($1)'
  const hf = process.open()
  const topic = hf.topic('t', { events: { sent: v.number() }, key: String })
  const worker = hf.worker(
    [topic.consumer('c', { sent: (tx, id) => tx.query(INSERT, [-id]).then(() => handled++) })],
    {
      queue: { partitions: 1 },
    },
  )
  const walBytes = () =>
    process.statistic(
      'select sum(wal_bytes) from pg_stat_activity, pg_stat_get_backend_wal(pid) where datname = current_database()',
    )
  const before = await walBytes()
  process.sent.length = 0
  for (let id = 1; id <= 1_000; id++)
    await hf.transaction((tx) => tx.query(INSERT, [id]).then(() => topic.publish(tx, 'sent', id)))
  await worker.start()
  await until(() => handled === 1_000)
  // Notifications and pings are spaced in time, so their number depends on the machine. The benchmark includes them.
  expect(process.sent.filter((text) => !/pg_notify|^show /.test(text)).length / 1_000).toBeLessThanOrEqual(
    4.3,
  )
  expect(((await walBytes()) - before) / 1_000).toBeLessThanOrEqual(1_500)
})

it.each([1, 3])('lets other keys pass %i busy keys, which keep their order', async (busy) => {
  await using process = new Process(url, 20)
  const hf = process.open()
  const orders = hf.topic('orders', {
    events: { placed: v.tuple([v.string(), v.number()]) },
    key: ([key]) => key,
  })
  const seen: [key: string, n: number, attempt: number][] = []
  let others = 0
  const billing = orders.consumer('billing', {
    async placed(_tx, [key, n], { attempt }) {
      seen.push([key, n, attempt])
      if (n >= 900) others++
      else if (others < 20) await sleep(20)
    },
  })
  const events = times(920, (n): [string, number] => [`k${n < 900 ? n % busy : n}`, n])
  await hf.transaction(async (tx) => {
    for (const event of events.slice(0, 900)) await orders.publish(tx, 'placed', event)
  })
  await hf.worker([billing], { queue: { partitions: 1 } }).start()
  await until(async () => (await process.number('select count(*) from holdfast.holdfast_outbox')) === 0)
  await hf.transaction((tx) =>
    Promise.all(events.slice(900).map((event) => orders.publish(tx, 'placed', event))),
  )
  await until(() => others === 20)
  expect(seen.length).toBeLessThan(450)
  expect((await createAdmin(hf).overview()).warnings).toEqual([])
  await until(() => seen.length >= 920)
  const byKey = (a: unknown[], b: unknown[]) => String(a[0]).localeCompare(String(b[0]))
  expect(seen.toSorted(byKey)).toEqual(events.toSorted(byKey).map((event) => [...event, 1]))
})
