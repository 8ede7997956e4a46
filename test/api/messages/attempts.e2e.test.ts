/** An attempt counts if and only if the message or its handler caused the failure. */
import { setTimeout as sleep } from 'node:timers/promises'
import pg from 'pg'
import { describe, expect, it, onTestFinished } from 'vitest'
import { endLeases } from '#support/leases'
import { storeKinds } from '#support/stores'
import { until } from '#support/wait'
import { silentLog } from '../../../src/core/diagnostics/log.ts'
import { HoldfastError } from '../../../src/core/errors/errors.ts'
import { deferred } from '../../../src/core/time/deferred.ts'
import { holdfast as onPg } from '../../../src/integrations/libraries/pg.ts'
import type { OwnTransaction } from '../../../src/store/store.ts'
import { freshShop, Order, openShop, record } from './shop.ts'

type Shop = ReturnType<typeof openShop>
const place = ({ hf, orders }: Shop, id: string, n = 1) =>
  hf.transaction((tx) => orders.publish(tx, 'placed', { id, n }))
const query = ({ hf }: Shop, text: string) => hf.transaction((tx) => tx.query(text))
const deadLetters = (shop: Shop) => query(shop, 'select attempts from holdfast.holdfast_dead_letter')
const quick = { initialDelayMs: 5, maxDelayMs: 5 }

function warnings() {
  const lines: string[] = []
  return { lines, log: { ...silentLog, warn: (line: string) => void lines.push(line) } }
}

it('lets a handler wait for longer than idle_in_transaction_session_timeout', async () => {
  const shop = await freshShop('postgres')
  // The timeout must exceed any stall of this process, because no pings are sent during a stall.
  const pool = new pg.Pool({ connectionString: shop.url, idle_in_transaction_session_timeout: 7_000 })
  const hf = onPg(pool, { log: silentLog })
  onTestFinished(() => hf.close().then(() => pool.end()))
  const orders = hf.topic('orders', { events: { placed: Order }, key: (order) => order.id })
  const attempts: number[] = []
  const mail = orders.consumer('mail', {
    async placed(tx, _order, { attempt }) {
      await tx.query(`insert into effect (what) values ('sent')`)
      attempts.push(attempt)
      await sleep(8_000)
    },
  })
  await place(shop, 'a')
  await hf.worker([mail]).drain()
  expect([attempts, await shop.effects()]).toEqual([[1], ['sent']])
})

it.each<[string, number[], (tx: OwnTransaction) => Promise<unknown>]>([
  ['passes too many parameters', [1, 2], (tx) => tx.query('select $1::int', [1, 2])],
  [
    'uses another database that is down',
    [1, 2],
    () => Promise.reject(new HoldfastError('STORE_UNAVAILABLE', { reason: 'down' })),
  ],
  [
    'exceeds a limit of the server',
    [1, 2],
    (tx) => tx.query('set local idle_in_transaction_session_timeout = 1').then(() => sleep(100)),
  ],
  // The first two lost connections do not count, because the network could have caused them.
  [
    'always loses its connection',
    [1, 1, 1, 2],
    (tx) => tx.query('select pg_terminate_backend(pg_backend_pid())'),
  ],
])('counts the attempts of a handler that %s', async (_title, expected, fail) => {
  const shop = await freshShop('postgres')
  const attempts: number[] = []
  const consumer = shop.orders.consumer(
    'c',
    { placed: (tx, _order, { attempt }) => attempts.push(attempt) && fail(tx) },
    { retry: { ...quick, maxAttempts: 2 } },
  )
  await place(shop, 'a')
  await shop.hf.worker([consumer]).drain({ timeoutMs: 20_000 })
  expect([attempts, await deadLetters(shop)]).toEqual([expected, [{ attempts: 2 }]])
})

it('does not count an attempt whose connection an operator has ended', async () => {
  const shop = await freshShop('postgres')
  const operator = openShop(shop.url)
  let calls = 0
  const placed = async (tx: OwnTransaction) => {
    const [own] = await tx.query('select pg_backend_pid() as pid')
    if (++calls === 1) {
      const terminate = `select pg_terminate_backend(pid) from pg_stat_activity where pid = ${own?.pid}`
      await until(async () => (await query(operator, terminate)).length === 0)
    }
    await record(tx, 'done')
  }
  await place(shop, 'a')
  await shop.hf
    .worker([shop.orders.consumer('c', { placed }, { retry: { ...quick, maxAttempts: 1 } })])
    .drain()
  expect([await shop.effects(), await deadLetters(shop)]).toEqual([['done'], []])
})

it("ignores a handler's late failure if another process has already handled the message", async () => {
  const shop = await freshShop('postgres')
  const next = openShop(shop.url)
  const [begun, resumed] = [deferred<void>(), deferred<void>()]
  const late = () => {
    begun.resolve()
    return resumed.promise.then(() => Promise.reject(new Error('duplicate key')))
  }
  const former = shop.hf.worker([shop.orders.consumer('c', { placed: late }, { retry: { maxAttempts: 1 } })])
  await place(shop, 'a')
  await former.start()
  await begun.promise
  await endLeases(shop.hf, { scope: 'inbox/' })
  const stopped = former.stop()
  await next.hf.worker([next.orders.consumer('c', { placed: (tx) => record(tx, 'next') })]).drain()
  resumed.resolve()
  await stopped
  expect([await shop.effects(), await deadLetters(shop)]).toEqual([['next'], []])
})

it('a consumer that has recovered does not report a new outage if an attempt from before the recovery fails late', async () => {
  const { lines, log } = warnings()
  const shop = await freshShop('postgres', { log })
  const [begun, resumed] = [deferred<void>(), deferred<void>()]
  const placed = async (_tx: OwnTransaction, { id }: { id: string }) => {
    if (id === 'slow') {
      begun.resolve()
      await resumed.promise
    }
    if (id !== 'good') throw new Error('503')
  }
  const retry = { initialDelayMs: 3_600_000, maxDelayMs: 3_600_000 }
  const worker = shop.hf.worker([shop.orders.consumer('search', { placed }, { retry })])
  await worker.start()
  await place(shop, 'first')
  await until(() => worker.health().state === 'waiting')
  await place(shop, 'slow')
  await begun.promise
  await place(shop, 'good')
  await until(() => worker.health().state === 'working')
  resumed.resolve()
  await worker.drain()
  const line = 'could not handle messages; retrying'
  expect([lines, worker.health().state]).toEqual([[line], 'working'])

  await place(shop, 'next outage')
  await worker.drain()
  expect([lines, worker.health().state]).toEqual([[line, line], 'waiting'])
})

describe.each(storeKinds)('a consumer on %s', (kind) => {
  it('does not count the attempts that deploys interrupt', async () => {
    const shop = await freshShop(kind)
    const attempts: number[] = []
    const consumer = shop.orders.consumer(
      'c',
      {
        placed(tx, _order, { attempt }) {
          if (attempts.push(attempt) === 1) throw new Error('once')
          return attempts.length < 5 ? new Promise(() => {}) : record(tx, 'done')
        },
      },
      { retry: { ...quick, maxAttempts: 2 } },
    )
    const worker = shop.hf.worker([consumer])
    await place(shop, 'a')
    for (const calls of [2, 3, 4]) {
      await worker.start()
      await until(() => attempts.length === calls)
      await worker.stop({ drainTimeoutMs: 0 })
    }
    await worker.drain()
    expect([attempts, await shop.effects()]).toEqual([[1, 2, 2, 2, 2], ['done']])
  })

  it('keeps retrying while a service that its handler calls is down, reports this in its health, and logs one warning', async () => {
    const { lines, log } = warnings()
    const shop = await freshShop(kind, { log })
    let [isDown, lastAttempt] = [true, 0]
    const search = shop.orders.consumer(
      'search',
      {
        placed(tx, { id, n }, { attempt }) {
          lastAttempt = Math.max(lastAttempt, attempt)
          return isDown ? Promise.reject(new Error('503')) : record(tx, `${id}${n}`)
        },
      },
      { retry: { initialDelayMs: 10, maxDelayMs: 50 } },
    )
    for (const n of [1, 2]) for (const id of 'abc') await place(shop, id, n)
    const worker = shop.hf.worker([search])
    await worker.start()
    await until(() => lastAttempt > 12)
    expect(worker.health()).toMatchObject({ state: 'waiting', lastError: 'Error: 503' })
    isDown = false
    await until(async () => (await shop.effects()).length === 6 && worker.health().state !== 'waiting')
    const byKey = (await shop.effects()).sort((a, b) => a.charCodeAt(0) - b.charCodeAt(0))
    expect(byKey).toEqual(['a1', 'a2', 'b1', 'b2', 'c1', 'c2'])
    expect([lines, worker.health().state]).toEqual([['could not handle messages; retrying'], 'working'])
  })
})

it('reserves connections for other consumers while some handlers hang, and reports the blocked consumer as waiting', async () => {
  const shop = await freshShop('postgres')
  const released = deferred<void>()
  let hanging = 0
  const hang = (name: string) => shop.orders.consumer(name, { placed: () => ++hanging && released.promise })
  const billing = shop.orders.consumer('billing', { cancelled: (tx, { id }) => record(tx, id) })
  const worker = shop.hf.worker([hang('mail'), hang('sms'), billing])
  await worker.start()
  for (let i = 0; i < 20; i++) await place(shop, `k${i}`)
  await until(() => hanging >= 7, { deadlineMs: 25_000, what: 'hanging handlers' })
  for (let i = 0; i < 20; i++)
    await shop.hf.transaction((tx) => shop.orders.publish(tx, 'cancelled', { id: `c${i}`, n: 1 }))
  await until(async () => (await shop.effects()).length === 20, { deadlineMs: 25_000 })
  await until(() => worker.health().parts['consumer:orders/mail']?.state === 'waiting')
  expect(worker.health().lastError).toContain('no connection has become free')
  expect(hanging).toBe(7)
  released.resolve()
  await until(() => worker.health().state === 'working')
})

it('counts the attempts of a handler that would outlast its lease on SQLite', async () => {
  const shop = await freshShop('sqlite')
  const attempts: unknown[] = []
  const mail = shop.orders.consumer(
    'mail',
    {
      async placed(_tx, _order, { attempt, signal }) {
        attempts.push(attempt)
        await sleep(60_000, undefined, { signal })
      },
    },
    { retry: { ...quick, maxAttempts: 2 } },
  )
  await place(shop, 'a')
  await shop.hf.worker([mail], { ttlMs: 2_000 }).start()
  await until(async () => (await query(shop, 'select 1 from holdfast_dead_letter')).length === 1, {
    deadlineMs: 30_000,
  })
  expect(attempts.at(-1)).toBe(2)
  expect(await query(shop, 'select error from holdfast_dead_letter')).toEqual([
    { error: expect.stringContaining('raise the ttlMs of the worker') },
  ])
})
