/** Stores in several schemas of one database share a pool, so one transaction needs several of its connections. */
import { type Holdfast, silentLog } from 'holdfast'
import { holdfast as onKysely } from 'holdfast/kysely'
import { holdfast as onPg } from 'holdfast/pg'
import { createTwoPhase } from 'holdfast/two-phase'
import { Kysely, PostgresDialect } from 'kysely'
import pg from 'pg'
import { describe, expect, it, onTestFinished } from 'vitest'
import { pgbouncerServer } from '#support/pgbouncer'
import { freshDatabase } from '#support/postgres'
import { describeWith } from '#support/servers'
import { deferred } from '../../src/core/time/deferred.ts'
import { range } from '../shards/client.ts'
import { type Library, run, type Tx } from '../shards/shop.ts'

const TRANSFERS = 24

/** Opens a pool on a new database, and a store for each name. `route` chooses the way to the server. */
async function onOnePool<Name extends string>(
  library: Library,
  max: number,
  names: readonly Name[],
  route = (url: string) => url,
) {
  const { url, drop } = await freshDatabase()
  const pool = new pg.Pool({ connectionString: route(url), max })
  const db = new Kysely({ dialect: new PostgresDialect({ pool }) })
  const stores = {} as Record<Name, Holdfast<Tx>>
  onTestFinished(async () => {
    for (const hf of Object.values<Holdfast<Tx>>(stores)) await hf.close()
    await pool.end().then(drop)
  })
  for (const name of names) {
    const options = { schema: `holdfast_${name}`, log: silentLog }
    stores[name] = (library === 'pg' ? onPg(pool, options) : onKysely(db, { ...options, pool })) as never
    await stores[name].migrate()
  }
  await pool.query('create table entry (store text)')
  return { stores, entries: async () => (await pool.query('select from entry')).rowCount }
}

async function writeEach(txs: Readonly<Record<string, Tx>>): Promise<void> {
  for (const [name, tx] of Object.entries(txs)) await run(tx, 'insert into entry values ($1)', [name])
}

const burst = (call: (n: number) => Promise<unknown>) => Promise.all(range(0, TRANSFERS).map(call))

describe.each(['pg', 'kysely'] as const)('with %s', (library) => {
  it.each([10, 3])('commits a burst of first transfers on a pool of %i', async (max) => {
    const { stores, entries } = await onOnePool(library, max, ['eu', 'us'])
    const both = createTwoPhase(stores.eu, stores)
    await burst((n) => both.once({ scope: 'test', idempotencyKey: `transfer ${n}` }, writeEach))
    expect(await entries()).toBe(2 * TRANSFERS)
  })

  it('commits a burst of steps, and of transfers whose log takes no part', async () => {
    const { stores, entries } = await onOnePool(library, 4, ['home', 'eu', 'us'])
    const { home, ...others } = stores
    const both = createTwoPhase(home, others)
    const transfer = home.saga('transfer', (s) => s.twoPhase('move', both, writeEach))
    await home.worker([transfer]).start()
    await burst((n) => (n % 2 ? both.transaction(writeEach) : transfer.run(undefined)))
    expect(await entries()).toBe(2 * TRANSFERS)
  })

  it('takes two pools in the same order, whatever the coordinator, the names and `only`', async () => {
    const [first, second] = [await onOnePool(library, 4, ['a', 'c']), await onOnePool(library, 4, ['b', 'd'])]
    const { a, b, c, d } = { ...first.stores, ...second.stores }
    const [all, reversed] = [createTwoPhase(a, { a, b, c, d }), createTwoPhase(b, { x: b, y: a })]
    const calls = [
      () => all.transaction(writeEach, { only: ['a', 'b'] }),
      () => all.transaction(writeEach, { only: ['b', 'c'] }),
      () => all.transaction(writeEach, { only: ['d', 'b'] }),
      () => reversed.transaction(writeEach),
    ]
    await burst(() => Promise.all(calls.map((call) => call())))
    expect([await first.entries(), await second.entries()]).toEqual([3 * TRANSFERS, 5 * TRANSFERS])
  })

  it('names the pool that is too small for one transaction, but accepts fewer of its stores', async () => {
    const { stores, entries } = await onOnePool(library, 4, ['a', 'b', 'c', 'd'])
    const all = createTwoPhase(stores.a, stores)
    await all.check()
    await expect(all.transaction(writeEach)).rejects.toMatchObject({
      code: 'TWO_PHASE_SETUP',
      outcome: 'not-applied',
      message: expect.stringMatching(/"a", "b", "c", "d" share a pool.*only 3.*at least 5/),
    })
    await all.transaction(writeEach, { only: ['a', 'b', 'c'] })
    expect(await entries()).toBe(3)
  })
})

it('commits on a pool of pg that has exactly one connection for each store', async () => {
  const { stores, entries } = await onOnePool('pg', 2, ['eu', 'us'])
  const both = createTwoPhase(stores.eu, stores)
  await burst(() => both.transaction(writeEach))
  expect(await entries()).toBe(2 * TRANSFERS)
})

it('stops waiting behind another transfer at its timeout or signal', async () => {
  const { stores, entries } = await onOnePool('pg', 4, ['eu', 'us'])
  const both = createTwoPhase(stores.eu, stores)
  const [begun, finish] = [deferred<void>(), deferred<void>()]
  const slow = both.transaction((txs) =>
    writeEach(txs)
      .then(begun.resolve)
      .then(() => finish.promise),
  )
  await begun.promise
  const next = both.transaction(writeEach) // gets the last connection, and waits for another
  const signal = AbortSignal.timeout(100)
  await expect(both.transaction(writeEach, { signal })).rejects.toMatchObject({ name: 'TimeoutError' })
  await expect(both.transaction(writeEach, { timeoutMs: 100 })).rejects.toMatchObject({
    code: 'TRANSACTION_TIMEOUT',
    outcome: 'not-applied',
  })
  finish.resolve()
  await Promise.all([slow, next, both.transaction(writeEach)])
  expect(await entries()).toBe(6)
})

const pooler = await pgbouncerServer('transaction')

describeWith(pooler, 'with the log behind a pooler', (proxy) => {
  it('commits a burst in which some transactions include the log, and the others only need it to decide', async () => {
    const log = await onOnePool('kysely', 20, ['log'], (url) => proxy + new URL(url).pathname)
    const bank = await onOnePool('kysely', 2, ['bank'])
    const both = createTwoPhase(log.stores.log, { a: log.stores.log, b: bank.stores.bank })
    await burst((n) => both.transaction(writeEach, { only: n % 2 ? ['a', 'b'] : ['b'] }))
    expect([await log.entries(), await bank.entries()]).toEqual([TRANSFERS / 2, TRANSFERS])
  })
})
