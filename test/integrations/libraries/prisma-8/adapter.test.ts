/** Tests of the adapter for Prisma 8 alone. Only the project `libraries` runs this file. */
import { outside, silentLog } from 'holdfast'
import type { AdapterOptions } from 'holdfast/adapter'
import { readVersioned, updateVersioned } from 'holdfast/lock'
import { describe, expect, it, onTestFinished, vi } from 'vitest'
import { z } from 'zod'
import type { Foreign } from '#support/foreign'
import { freshDatabase } from '#support/postgres'
import { until } from '#support/wait'
import { deferred } from '../../../../src/core/time/deferred.ts'
import { onPrisma } from '../adapters.ts'
import { loader, poolOf, type Work } from '../libraries.ts'

const load = loader('newest')
const postgres = load('@prisma/orm-postgres/runtime').default
const { defineContract, postgres15, postgresDriver } = load('@prisma/orm-postgres/contract-builder')
const requiredCapabilities = [...postgres15, ...postgresDriver]

const contract = defineContract({ requiredCapabilities }, ({ field, model, rel, type }: Foreign) => {
  const id = field.column(type.Int()).id()
  const line = model('line', { fields: { id, cart: field.column(type.Int()) } })
  const fields = {
    id,
    total: field.column(type.Decimal()).optional(),
    placed: field.column(type.DateTime({ storage: 'timestamp' })).optional(),
  }
  const cart = model('cart', { fields, relations: { lines: rel.hasMany(line, { by: 'cart' }) } })
  return { models: { cart, line } }
})

const undo = new Error('undo')
const SUSPENDED = { code: 'TRANSACTION_STATE', message: expect.stringContaining('still running') }
const outcome = async (call: () => unknown) => call()

/** `settings` are Prisma's options. */
async function openShop(settings = {}, options: (db: Foreign) => AdapterOptions<Foreign> = () => ({})) {
  const { url, drop } = await freshDatabase('migrated')
  const pool = poolOf({ load, at: url, max: 5 })
  const db = postgres({ contract, pg: pool, verifyContractSignature: false, ...settings })
  const hf = onPrisma(db, { pool, log: silentLog, ...options(db) }) as Foreign
  onTestFinished(async () => {
    await hf.close()
    await pool.end()
    await drop()
  })
  await pool.query(`
    create table cart (id integer primary key, total numeric, placed timestamp(3), version integer default 1);
    create table line (id integer primary key, cart integer not null)`)
  const topic = hf.topic('carts', { events: { placed: z.null() }, key: () => 'k' })
  const valuesOf = async (text: string) => (await pool.query(text)).rows.flatMap(Object.values)
  return {
    url,
    pool,
    db,
    hf,
    valuesOf,
    publish: (tx: Foreign) => outcome(() => topic.publish(tx, 'placed', null)),
    /** Counts the carts and the events. */
    stored: () =>
      valuesOf('select count(*)::int from cart union all select count(*)::int from holdfast.holdfast_outbox'),
  }
}

const run = (tx: Foreign, statement: Foreign) => tx.execute(statement.affectedCount().build())

it('throws UNSUPPORTED unless Prisma runs on PostgreSQL, on the pool that Holdfast has', async () => {
  const { url, pool, db } = await openShop()
  const unsupported = { code: 'UNSUPPORTED', message: expect.stringContaining('the same pg.Pool') }
  await expect(outcome(() => onPrisma(db))).rejects.toMatchObject(unsupported)
  const onSqlite = { ...db, contract: { ...contract, target: 'sqlite' } }
  expect(() => onPrisma(onSqlite, { pool })).toThrow('another driver or database')

  await using withUrl = postgres({ contract, url, verifyContractSignature: false })
  const serverless = load('@prisma/orm-postgres/serverless').default({
    contract,
    verifyContractSignature: false,
  })
  await using connection = await serverless.connect({ url })
  for (const other of [withUrl, connection]) {
    const hf = onPrisma(other, { pool, log: silentLog })
    onTestFinished(() => hf.close())
    const job = hf.job('mail', () => {})
    await expect(hf.transaction(() => expect.unreachable())).rejects.toMatchObject(unsupported)
    await expect(other.transaction((tx: never) => job.start(tx, undefined))).rejects.toMatchObject(
      unsupported,
    )
    expect(await other.transaction((tx: Foreign) => tx.orm.public.cart.all())).toEqual([])
  }
})

describe.each(['hf', 'db'] as const)('in %s.transaction', (opener) => {
  it('rejects a call on tx while a nested transaction could undo it', async () => {
    const shop = await openShop()
    await shop[opener].transaction(async (tx: Foreign) => {
      let inner: unknown
      const nested = tx.transaction(async (given: Foreign) => {
        inner = given
        await expect(shop.publish(tx)).rejects.toMatchObject(SUSPENDED)
        throw undo
      })
      await expect(nested).rejects.toBe(undo)
      await expect(shop.publish(inner)).rejects.toMatchObject({ code: 'CONFIG_INVALID' })
      await shop.publish(tx)
    })
    expect(await shop.stored()).toEqual([0, 1])
  })

  it('rejects a call on tx while a nested write could undo it', async () => {
    const shop = await openShop()
    const rival = await shop.pool.connect()
    await outside(() => rival.query('begin; insert into line values (1, 9)'))
    await shop[opener].transaction(async (tx: Foreign) => {
      const created = tx.orm.public.cart.create({
        id: 1,
        lines: (lines: Foreign) => lines.create([{ id: 1 }]),
      })
      const waiting =
        "select 1 from pg_stat_activity where datname = current_database() and wait_event_type = 'Lock'"
      await until(async () => (await shop.valuesOf(waiting)).length > 0)
      const outcomes = Promise.allSettled([created, shop.publish(tx)])
      await rival.query('commit').finally(() => rival.release())
      expect(await outcomes).toMatchObject([{ reason: { sqlState: '23505' } }, { reason: SUSPENDED }])
      await tx.orm.public.cart.create({ id: 2, lines: (lines: Foreign) => lines.create([{ id: 2 }]) })
      await shop.publish(tx)
    })
    expect(await shop.stored()).toEqual([1, 1])
  })

  it("keeps each tenant's setting in its own transaction", async () => {
    const shop = await openShop()
    await shop.pool.query(
      "alter table holdfast.holdfast_outbox add tenant text default current_setting('app.tenant', true)",
    )
    const order = (id: number) =>
      shop[opener].transaction(async (tx: Foreign) => {
        if (id % 3 > 0) await run(tx, tx.raw.sql`select set_config('app.tenant', ${String(id)}, true)`)
        await tx.orm.public.cart.create({ id })
        await shop.publish(tx)
      })
    const ids = Array.from({ length: 30 }, (_, id) => id)
    await Promise.all(ids.map(order))
    const tenants = await shop.valuesOf(`
      select coalesce(tenant, '')
      from cart join holdfast.holdfast_outbox as event on event.xmin = cart.xmin
      order by cart.id`)
    expect(tenants).toEqual(ids.map((id) => (id % 3 > 0 ? String(id) : '')))
  })

  // With cursors, Prisma checks the signature in a separate transaction, just before the first one begins.
  it('finds the right connection if Prisma reads through cursors', async () => {
    const shop = await openShop({ cursor: {}, verifyContractSignature: 'onFirstUse' })
    shop.pool.options.maxUses = 1 // so that the two transactions use different connections
    await shop[opener].transaction(async (tx: Foreign) => {
      await tx.orm.public.cart.create({ id: 1 })
      await shop.publish(tx)
    })
    expect(await shop.stored()).toEqual([1, 1])
  })
})

it.each([false, true])(
  "uses the client's isolation level, but not its timeout (with the transaction option: %s)",
  async (hasOption) => {
    const transactionOptions = { isolationLevel: 'Serializable', timeout: 1 }
    const shop = await openShop({ transactionOptions }, (db) =>
      hasOption ? { transaction: (work) => db.transaction(work) } : {},
    )
    await shop.hf.transaction(async (tx: Foreign) => {
      await run(tx, tx.raw.sql`select pg_sleep(0.01)`)
      await run(tx, tx.raw.sql`create table seen as select current_setting('transaction_isolation')`)
    })
    expect(await shop.valuesOf('table seen')).toEqual(['serializable'])
  },
)

it("keeps a job's transaction alive while a slow nested transaction is open", async () => {
  const { hf, valuesOf } = await openShop()
  const pinged = `
    select 1 from pg_stat_activity
    where datname = current_database() and state = 'idle in transaction' and query like '%current_setting%'`
  const waitForPing = () => until(async () => (await valuesOf(pinged)).length > 0)
  const job = hf.job(
    'slow',
    (_: undefined, { transaction }: Foreign) =>
      transaction('wait', (tx: Foreign) => tx.transaction(waitForPing)),
    { retry: { maxAttempts: 1 } },
  )
  const handle = await job.start(hf, undefined)
  await hf.worker([job]).drain()
  expect(await handle.result()).toBe(true)
})

it("rejects a call after Prisma's timeout has ended the application's transaction", async () => {
  const shop = await openShop()
  const opened = deferred<unknown>()
  const hang: Work = (tx) => {
    opened.resolve(tx)
    return new Promise(() => {})
  }
  await expect(shop.db.transaction(hang, { timeout: 200 })).rejects.toThrow('timeout')
  const late = await opened.promise
  await shop.db.transaction(() =>
    expect(shop.publish(late)).rejects.toMatchObject({ code: 'CONFIG_INVALID' }),
  )
  expect(await shop.stored()).toEqual([0, 0])
})

it.each<[string, Work]>([
  ['a builder', (tx) => tx.sql.public.cart.insert([{ id: 1 }])],
  ['raw SQL', (tx) => tx.raw.sql`delete from cart`],
  ['raw SQL with its result', (tx) => tx.raw.sql`delete from cart`.affectedCount()],
  ['a plan', (tx) => tx.raw.sql`delete from cart`.affectedCount().build()],
])('throws if a callback returns %s without executing it', async (_, work) => {
  const { hf } = await openShop()
  await expect(hf.transaction(work)).rejects.toThrow('a query that has not run')
})

it("stores Prisma's values as results, and never shifts them in a versioned update", async () => {
  vi.stubEnv('TZ', 'America/New_York')
  onTestFinished(() => void vi.unstubAllEnvs())
  const { hf, db } = await openShop()
  const { BigNumber } = load('@prisma/orm-postgres/runtime')
  const cart = { id: 1, total: new BigNumber('1.25'), placed: new Date('2026-01-15T02:00:00Z') }
  const create = () =>
    hf.once({ scope: 'test', idempotencyKey: 'k' }, (tx: Foreign) => tx.orm.public.cart.create(cart))
  expect([await create(), await create()]).toEqual(Array(2).fill({ ...cart, total: '1.25' }))

  const { row } = (await readVersioned(hf, 'cart', { id: 1 })) ?? expect.unreachable()
  expect(row).toMatchObject({ total: '1.25', placed: '2026-01-15 02:00:00' })
  for (const changes of [{ total: cart.total }, { placed: cart.placed }])
    await expect(updateVersioned(hf, 'cart', { id: 1 }, 1, changes)).rejects.toMatchObject({
      code: 'CONFIG_INVALID',
    })
  await updateVersioned(hf, 'cart', { id: 1 }, 1, { total: String(row.total), placed: String(row.placed) })
  expect(await db.orm.public.cart.all()).toEqual([cart])
})

it('refuses each kind of write through db in a callback, and nothing else', async () => {
  const { db, hf } = await openShop()
  const other = await openShop()
  let id = 0

  const allowed: Work[] = [
    (tx) => tx.orm.public.cart.create({ id: ++id }),
    (tx) => tx.transaction((inner: Foreign) => run(inner, inner.raw.sql`delete from cart`)),
    () => db.orm.public.cart.all(),
    () => db.query(db.sql.public.cart.select('id').build()),
    () => other.db.orm.public.cart.create({ id: ++id }),
  ]
  for (const work of allowed) await hf.transaction(work)
  await db.orm.public.cart.create({ id: ++id })

  const writes = [
    () => db.orm.public.cart.create({ id: ++id }),
    () => db.orm.public.line.where({ cart: 1 }).deleteAll(),
    () => db.execute(db.raw.sql`delete from cart`.affectedCount().build()),
    () => db.runtime().query(db.sql.public.cart.delete().returning('id').build()),
    () => db.transaction((own: Foreign) => own.orm.public.cart.create({ id: ++id })),
  ]
  const carts = await db.orm.public.cart.all()
  for (const write of writes)
    await expect(hf.transaction(write)).rejects.toMatchObject({ code: 'CONFIG_INVALID' })
  expect(await db.orm.public.cart.all()).toEqual(carts)
})
