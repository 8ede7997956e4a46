/** Counts statements. A busy machine makes the waits in these tests longer, which only lowers the rates. */
import { createAdmin } from 'holdfast/admin'
import { expect, it } from 'vitest'
import { pgbouncerServer } from '#support/pgbouncer'
import { describeWith } from '#support/servers'
import { until } from '#support/wait'
import { silentLog } from '../../../src/core/diagnostics/log.ts'
import { freshShop, openShop, record } from './shop.ts'
import { recordRoundTrips } from './statements.ts'

type Shop = ReturnType<typeof openShop>
const range = (length: number) => Array.from({ length }, (_, i) => i)
const place = ({ hf, orders }: Shop, n: number) =>
  hf.transaction((tx) => orders.publish(tx, 'placed', { id: `k${n}`, n }))
const count = (texts: readonly string[], part: string) => texts.filter((text) => text.includes(part)).length
const NO_POLL = { minPollIntervalMs: 600_000, maxPollIntervalMs: 600_000 }

it('reads and renews the leases of all sagas and consumers with one statement a second', async () => {
  const { hf, orders } = await freshShop('postgres')
  const sagas = range(20).map((i) => hf.saga(`s${i}`, async () => {}))
  const consumers = range(13).map((i) =>
    orders.consumer(`c${i}`, { placed() {} }, { deadLetterPollIntervalMs: 1_000 }),
  )
  await hf.worker([...sagas, ...consumers], { queue: { minPollIntervalMs: 1_000 } }).start()
  const texts = recordRoundTrips()
  const startMs = performance.now()
  await until(() => count(texts, 'left_ms') >= 5)
  const seconds = (performance.now() - startMs) / 1_000
  expect(seconds).toBeGreaterThan(2)
  for (const part of ['queue_step', 'dead_letter'])
    expect(count(texts, part), part).toBeLessThan(2 * seconds + 2)
})

it('needs two round trips for a handler with one statement, and scans no table after a period of low traffic', async () => {
  const shop = await freshShop('postgres')
  const { hf, orders } = shop
  let handled = 0
  const worker = hf.worker([
    orders.consumer('c', { placed: (tx, { id }) => record(tx, id).then(() => handled++) }),
  ])
  await worker.start()
  for (const n of range(20)) await place(shop, n)
  await until(() => handled === 20)
  await hf.transaction((tx) => tx.execute('analyze'))
  const texts = recordRoundTrips()
  await hf.transaction(async (tx) => {
    for (const n of range(500)) await orders.publish(tx, 'placed', { id: `k${n}`, n })
  })
  await until(() => handled === 520)
  expect(texts.filter((text) => !/queue_step|queue_head|holdfast_lease/.test(text)).length).toBeLessThan(
    1_020,
  )
  await hf.close()
  const reader = openShop(shop.url).hf
  const read = `select sum(seq_tup_read)::int as scanned, sum(n_tup_del)::int as deleted from pg_stat_user_tables
    where relname in ('holdfast_queue_pending', 'holdfast_outbox')`
  const stats = await until(async () =>
    (await reader.transaction((tx) => tx.query(read))).find(({ deleted }) => deleted === 1_040),
  )
  expect(stats.scanned).toBeLessThan(2_000)
})

it('retries each dead letter without reading the index entries of the others', async () => {
  const { hf, orders, url } = await freshShop('postgres')
  let isFixed = false
  let handled = 0
  function placed(): void {
    if (!isFixed) throw Object.assign(new Error('a bug'), { final: true })
    handled++
  }
  const worker = hf.worker([orders.consumer('c', { placed })])
  await orders.publishMany(
    hf,
    range(300).map((n) => ({ type: 'placed', data: { id: `k${n}`, n } })),
  )
  await worker.drain()
  // The statistics then say that no retry is requested.
  const table = 'holdfast.holdfast_dead_letter'
  await hf.transaction((tx) =>
    tx.execute(`analyze ${table}; alter table ${table} set (autovacuum_enabled = off)`),
  )
  await createAdmin(hf).run({ action: 'dead-letters.retry', filter: { all: true } }, { actor: 'operator' })
  isFixed = true
  await worker.drain()
  await hf.close()
  const reader = openShop(url).hf
  const read = `select n_tup_del::int as deleted, (select sum(idx_tup_read)::int from pg_stat_user_indexes as i where i.relid = t.relid) as entries
    from pg_stat_user_tables as t where relname = 'holdfast_dead_letter'`
  const stats = await until(async () =>
    (await reader.transaction((tx) => tx.query(read))).find(({ deleted }) => deleted === 300),
  )
  expect(handled).toBe(300)
  expect(stats.entries).toBeLessThan(50 * 300)
})

it('wakes the workers of other processes without polls, even after the listener was disconnected', async () => {
  const web = await freshShop('postgres')
  const [mover, reader] = [openShop(web.url), openShop(web.url)]
  for (const [name, { hf, orders }] of Object.entries({ mover, reader }))
    await hf
      .worker([orders.consumer(name, { placed: (tx) => record(tx, name) }, { from: 'earliest' })], {
        queue: NO_POLL,
      })
      .start()
  const has = (length: number) => until(async () => (await web.effects()).length === length)
  await place(web, 1)
  await has(2)
  await place(mover, 2)
  await has(4)
  const listeners = `from pg_stat_activity where datname = current_database() and query like 'listen%'`
  await until(
    async () =>
      (await web.hf.transaction((tx) => tx.query(`select pg_terminate_backend(pid) ${listeners}`))).length,
  )
  await place(web, 3)
  await has(6)
  await web.hf.transaction((tx) => web.orders.publish(tx, 'placed', { id: 'a', n: 4 }, { delayMs: 100 }))
  await has(8)
})

describeWith(await pgbouncerServer(), 'behind PgBouncer in transaction mode', (proxy) => {
  it('handles each message on the first attempt with default options, and logs that notifications do not arrive', async () => {
    const direct = await freshShop('postgres')
    const [lines, attempts]: [string[], number[]] = [[], []]
    const write = (line: string) => void lines.push(line)
    const url = `${proxy}${new URL(direct.url).pathname}`
    const [web, { hf, orders }] = [
      openShop(url),
      openShop(url, { log: { ...silentLog, info: write, warn: write } }),
    ]
    await hf
      .worker([
        orders.consumer('c', {
          placed: (tx, { id }, { attempt }) => attempts.push(attempt) && record(tx, id),
        }),
      ])
      .start()
    await Promise.all(range(100).map((n) => place(web, n)))
    await until(async () => (await direct.effects()).length === 100)
    await until(() => lines.some((line) => line.startsWith('no notifications arrive')))
    expect([attempts, lines.filter((line) => line.startsWith('could not'))]).toEqual([Array(100).fill(1), []])
  })
})

it('stops preparing statements if the server connection has lost them', async () => {
  const { hf, effects } = await freshShop('postgres', { maxConnections: 1 } as object)
  await hf.transaction((tx) => record(tx, 'first'))
  await hf.transaction((tx) => tx.execute('deallocate all'))
  await hf.transaction((tx) => record(tx, 'second'))
  expect(await effects()).toEqual(['first', 'second'])
})
