/**
 * Transactions hold all connections, and then each makes the first call of its process. A call that waits for another
 * connection would wait forever. docs/design/connections.md says how each call avoids that.
 */
import { AsyncLocalStorage } from 'node:async_hooks'
import { type Holdfast, silentLog } from 'holdfast'
import { createIdGenerator, feistel } from 'holdfast/id'
import { holdfast } from 'holdfast/kysely'
import { createLocks, fence, lockRows, mergeVersioned, readVersioned } from 'holdfast/lock'
import { createReplica, pnCounter } from 'holdfast/replica'
import { createShards } from 'holdfast/shards'
import { Kysely, PostgresDialect, sql } from 'kysely'
import pg from 'pg'
import * as v from 'valibot'
import { expect, inject, it, onTestFinished } from 'vitest'
import type { Foreign } from '#support/foreign'
import { pgbouncerServer } from '#support/pgbouncer'
import { freshDatabase } from '#support/postgres'
import { describeWith } from '#support/servers'
import { until } from '#support/wait'
import { query, range } from '../../shards/client.ts'
import { meeting } from '../../two-phase/banks.ts'

const POOL_SIZE = 4
const permutation = feistel({ key: 7n })

/** Opens the application as a new process would. Its two stores share one pool. */
function startInstance(url: string) {
  const pool = new pg.Pool({ connectionString: url, max: POOL_SIZE }).on('error', () => {})
  const db = new Kysely<Foreign>({ dialect: new PostgresDialect({ pool }) })
  const open = (schema: string): Holdfast<Foreign> => holdfast(db, { pool, schema, log: silentLog })
  const stores = { home: open('holdfast'), other: open('other') }
  const shards = createShards({ stores, home: 'home', storeOf: () => 'other' }, () => ({ work: [] }))
  const hf = stores.home
  const ids = createIdGenerator(hf, { permutation })
  const leasedIds = createIdGenerator(hf, { permutation, instance: { leased: {} } })
  onTestFinished(async () => {
    await Promise.all([ids.close(), leasedIds.close()])
    await shards.close().then(() => pool.end())
  })
  return { db, pool, hf, stores, shards, ids, leasedIds, locks: createLocks(hf) }
}

type Instance = ReturnType<typeof startInstance>
type Call = (instance: Instance, tx: Foreign, n: number) => Promise<unknown>

async function database(): Promise<string> {
  const { url, drop } = await freshDatabase('migrated')
  onTestFinished(drop)
  await startInstance(url).stores.other.migrate()
  await query(url, 'create table item (id integer, version integer default 1, sold integer default 0)')
  await query(url, 'insert into item (id) select generate_series(0, 9)')
  return url
}

/** These calls take a `tx`, and must send everything through it, including their first checks and lookups. */
const withTx: Call = async ({ hf }, tx, n) => {
  const events = hf.topic('orders', { events: { placed: v.number() }, key: String })
  await events.publish(tx, 'placed', n)
  await events.publish(tx, 'placed', n, { id: `order ${n}`, delayMs: 1_000 })
  await hf.job('mail', () => {}).start(tx, undefined)
  const saga = await hf.saga('checkout', async () => {}).start(tx, undefined)
  await saga.signal(tx, 'paid', true)
  await saga.cancel(tx)
  await lockRows(hf, tx, 'item', { id: n })
  await readVersioned(hf, tx, 'item', { id: n })
  await mergeVersioned(hf, tx, 'item', { id: n }, () => ({ sold: 0 }))
  await fence(hf, tx, { resource: `item ${n}`, token: 1n, holder: 'test' })
}

const replicaUpdate: Call = ({ hf }, tx) =>
  createReplica(hf, { id: 'a', members: ['a', 'b'], collections: { likes: { merge: pnCounter } } }).update(
    tx,
    'likes',
    'soup',
    (likes, writer) => pnCounter.add(likes, writer, 1),
  )

const IN_TX: Record<string, Call> = { 'the calls with tx': withTx, 'replica.update': replicaUpdate }

/** These calls commit by themselves, so they need another connection. */
const ON_THEIR_OWN: Record<string, Call> = {
  'ids.next': ({ ids }) => ids.next(),
  'ids.next with a leased instance number': ({ leasedIds }) => leasedIds.next(),
  'shards.of': ({ shards }, _tx, n) => shards.of(n),
}

const withLock: Call = ({ locks }, _tx, n) => locks.withLock(`item ${n}`, async () => {})

const sell = (tx: Foreign, n: number) => sql`update item set sold = sold + 1 where id = ${n}`.execute(tx)
const soldIn = async (url: string) => (await query(url, 'select from item where sold = 1')).length

it.for(Object.entries({ ...IN_TX, ...ON_THEIR_OWN, withLock }))(
  "finishes %s while the application's own transactions fill the pool",
  async ([, call]) => {
    const url = await database()
    const instance = startInstance(url)
    const meet = meeting(POOL_SIZE)
    const order = (n: number) =>
      instance.db.transaction().execute(async (tx) => {
        await meet()
        await call(instance, tx, n)
        await sell(tx, n)
      })
    await Promise.all(range(0, POOL_SIZE).map(order))
    expect(await soldIn(url)).toBe(POOL_SIZE)
  },
)

it('lets calls join the transactions that fill the pool, although other calls are waiting for a connection', async () => {
  const url = await database()
  const { db, pool } = startInstance(url)
  const current = new AsyncLocalStorage<Foreign>()
  const hf = holdfast(db, {
    pool,
    transaction: (work) => (current.getStore() ? work(current.getStore()) : db.transaction().execute(work)),
  })
  await hf.transaction(() => {})
  const meet = meeting(POOL_SIZE + 1)
  const joining = range(0, POOL_SIZE).map((n) =>
    db.transaction().execute(async (outer) => {
      await meet()
      await current.run(outer, () => hf.transaction((tx) => sell(tx, n)))
    }),
  )
  await until(() => pool.totalCount === POOL_SIZE && pool.waitingCount === 0)
  const others = range(POOL_SIZE, 2 * POOL_SIZE).map((n) => hf.transaction((tx) => sell(tx, n)))
  await until(() => pool.waitingCount === POOL_SIZE - 1)
  await meet()
  await Promise.all([...joining, ...others])
  expect(await soldIn(url)).toBe(2 * POOL_SIZE)
})

const pooler = await pgbouncerServer('transaction', inject('postgresUrl'), { default_pool_size: 1 })

describeWith(pooler, 'behind a pooler with one server connection', (proxy) => {
  const INSTANCES = 3

  async function burst(
    order: (instance: Instance, n: number, direct: string) => Promise<unknown>,
  ): Promise<void> {
    const url = await database()
    await Promise.all(
      range(0, INSTANCES).map((n) => order(startInstance(proxy + new URL(url).pathname), n, url)),
    )
    expect(await soldIn(url)).toBe(INSTANCES)
  }

  it.for(Object.entries({ ...IN_TX, ...ON_THEIR_OWN }))('finishes %s in hf.transaction', ([, call]) =>
    burst((instance, n) => instance.hf.transaction((tx) => call(instance, tx, n).then(() => sell(tx, n)))),
  )

  it.for(Object.entries(IN_TX))("finishes %s in the application's own transaction", ([, call]) =>
    burst((instance, n) =>
      instance.db.transaction().execute((tx) => call(instance, tx, n).then(() => sell(tx, n))),
    ),
  )

  it('finishes handlers, steps and jobs that need their first ids, without using up an attempt', async () => {
    const url = await database()
    const { hf } = startInstance(proxy + new URL(url).pathname)
    async function number(tx: Foreign, n: number): Promise<void> {
      await generators[n]?.next()
      await sell(tx, n)
    }
    const generators = range(0, 3).map(() => createIdGenerator(hf, { permutation }))
    const retry = { maxAttempts: 1 }
    const orders = hf.topic('orders', { events: { placed: v.number() }, key: String })
    const saga = hf.saga('checkout', (s) => s.transaction('number', (tx) => number(tx, 1), { retry }))
    const job = hf.job('mail', (_: undefined, job) => job.transaction('number', (tx) => number(tx, 2)), {
      retry,
    })
    await hf.worker([orders.consumer('billing', { placed: number }, { retry }), saga, job]).start()
    await Promise.all([orders.publish(hf, 'placed', 0), saga.run(undefined), job.run(undefined)])
    await expect.poll(() => soldIn(url)).toBe(3)
  })

  it('finishes a lock inside a transaction if the locks have a direct connection', () =>
    burst(({ hf }, n, url) => {
      const { locks } = startInstance(url)
      return hf.transaction((tx) => locks.withLock(`item ${n}`, () => sell(tx, n)))
    }))

  it("cancels the statement of a connection's first transaction", async () => {
    const url = await database()
    const { hf } = startInstance(proxy + new URL(url).pathname)
    const stop = new AbortController()
    const slow = hf.transaction((tx) => sql`select pg_sleep(600)`.execute(tx), { signal: stop.signal })
    const sleepers = () =>
      query(url, "select from pg_stat_activity where wait_event = 'PgSleep' and datname = current_database()")
    await expect.poll(sleepers).toHaveLength(1)
    stop.abort(new Error('stopped'))
    await expect(slow).rejects.toThrow('stopped')
    expect(await sleepers()).toEqual([])
  })

  it('finishes a transaction inside a lock', () =>
    burst(({ hf, locks }, n) => locks.withLock('stock', () => hf.transaction((tx) => sell(tx, n)))))
})

it('does not repeat a callback whose ids are merely slow, if there is no pooler', async () => {
  const url = await database()
  const { hf, ids } = startInstance(url)
  await query(
    url,
    `create function slow() returns trigger language plpgsql as 'begin perform pg_sleep(1.5); return new; end';
    create trigger slow before insert on holdfast.holdfast_id_counter for each row execute function slow()`,
  )
  let calls = 0
  await hf.transaction(async () => {
    calls += 1
    await ids.next()
  })
  expect(calls).toBe(1)
})
