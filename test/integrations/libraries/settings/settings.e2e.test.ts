/**
 * The part of the adapters' contract about tenants, schemas and time zones. The tests do the same work with the
 * library alone and through Holdfast, and compare the stored rows. The adapters' doc comments list
 * the differences that they allow.
 */
import { AsyncLocalStorage } from 'node:async_hooks'
import type { Holdfast } from 'holdfast'
import { type Changes, lockRows, mergeVersioned, readVersioned, updateVersioned } from 'holdfast/lock'
import { afterAll, afterEach, beforeAll, describe, expect, it, vi } from 'vitest'
import type { Foreign } from '#support/foreign'
import type { Library, Work } from '../libraries.ts'
import { type Connected, connect, freshPlace, hasServer, setups } from '../setups.ts'
import { inBackground, inRequest } from './callers.ts'

const callers = Object.entries({ ...inRequest, ...inBackground })
const onPostgres = setups
  .filter(({ driver }) => driver !== 'sqlite')
  // The short run has one library that borrows Holdfast's connection, and one with its own pool.
  .filter(
    ({ version, name }) =>
      !process.env.HOLDFAST_TEST_SHORT || version !== 'root' || /drizzle|knex/.test(name),
  )
const KEY = { id: 1 }

let on: Connected
let db: Library
let hf: Holdfast<Foreign>

function connectForSuite(setup: Parameters<typeof connect>[0], statements: readonly string[]): void {
  let place: Awaited<ReturnType<typeof freshPlace>>
  beforeAll(async () => {
    place = await freshPlace(setup)
    on = await connect(setup, place.at, 4)
    ;({ db, hf } = on)
    await hf.migrate()
    for (const text of statements) await run(text)
  })
  afterAll(async () => {
    await on[Symbol.asyncDispose]()
    await place[Symbol.asyncDispose]()
  })
}

const run = (text: string) => db.raw(db.root, text)
const valuesOf = async (text: string) => (await on.read(text)).flatMap(Object.values)

/** What a row function can get as `tx`. Passing `hf` is the same as omitting it. */
const transactions = Object.entries<(work: Work) => unknown>({
  "the library's tx": (work) => db.transaction(work),
  "Holdfast's tx": (work) => hf.transaction(work),
  'no tx': (work) => work(hf),
})

afterEach(() => void vi.unstubAllEnvs())

describe.each(onPostgres)('$version $name on $driver with a schema and tenants', (setup) => {
  // Roles belong to the whole server, so the tenant borrows a predefined one. On PGlite 0.3, others cannot read the catalog.
  const role = hasServer(setup) ? 'pg_monitor' : 'pg_read_all_data'
  connectForSuite({ ...setup, schema: 'acme' }, [
    'create schema acme',
    'create table public.item (id integer primary key, note text, version numeric default 1)',
    'create table acme.item (like public.item including all)',
    "create table public.orders as select 1 as id, 'acme' as tenant, '' as note, 1 as version",
    "insert into public.orders values (2, 'globex', '', 1)",
    'alter table public.orders enable row level security',
    "create policy own_orders on public.orders using (tenant = current_setting('app.tenant'))",
    `grant usage on schema holdfast to ${role}`,
    `grant all on all tables in schema public, holdfast to ${role}`,
  ])
  const items = () =>
    valuesOf(
      `select concat('acme ', note) from acme.item union all select concat('public ', note) from public.item`,
    )

  it("writes to the library's schema in every callback", async () => {
    const insert = async (tx: Foreign) => void (await db.insert(tx, 1))
    await run('truncate acme.item, public.item')
    await db.transaction(insert)
    expect(await items()).toEqual(['acme '])
    for (const [name, call] of callers) {
      await run('delete from acme.item')
      await call(hf, name, insert)
      expect(await items(), name).toEqual(['acme '])
    }
  })

  it.each(['item', 'acme.item'])(
    "finds the same table as the library's raw SQL for the name %s",
    async (table) => {
      async function itemsAfter(write: () => unknown) {
        for (const schema of ['acme', 'public']) {
          await run(`delete from ${schema}.item`)
          await run(`insert into ${schema}.item values (1, 'old')`)
        }
        await write()
        return items()
      }
      async function edit(tx: Foreign): Promise<void> {
        await updateVersioned(hf, tx, table, KEY, 1, { note: 'a' })
        await mergeVersioned(hf, tx, table, KEY, ({ note }) => ({ note: `${note}b` }))
        expect(await readVersioned(hf, tx, table, KEY)).toMatchObject({ version: '3', row: { note: 'ab' } })
        if (tx !== hf) expect(await lockRows(hf, tx, table, KEY)).toMatchObject([{ note: 'ab' }])
      }
      const expected = await itemsAfter(() =>
        db.transaction((tx) => db.raw(tx, `update ${table} set note = 'ab'`)),
      )
      for (const [name, open] of transactions)
        expect(await itemsAfter(() => open(edit)), name).toEqual(expected)
    },
  )

  if (hasServer(setup)) {
    it('reads without tx in a read-only transaction, and gives each attempt of a merge its own', async () => {
      await run("insert into acme.item values (7, 'old')")
      await run(`create view acme.seen as
        select *, now()::text as began, current_setting('transaction_read_only') as readonly from acme.item`)
      const isLent = /^(pg|drizzle)/.test(setup.name) && setup.driver === 'pg'
      expect((await readVersioned(hf, 'acme.seen', { id: 7 }))?.row.readonly).toBe(isLent ? 'off' : 'on')
      const begins = new Set()
      const asRival = AsyncLocalStorage.snapshot()
      await mergeVersioned(hf, 'acme.seen', { id: 7 }, async ({ began }, attempt) => {
        begins.add(began)
        if (attempt === 1) await asRival(run, 'update acme.item set version = 5')
        return { note: 'new' }
      })
      expect(begins.size).toBe(2)
    })

    it("commits an update without tx by itself, and refuses it inside the library's transaction", async () => {
      await run("insert into acme.item values (8, 'old')")
      const update = () => updateVersioned(hf, 'acme.item', { id: 8 }, 1, { note: 'new' })
      // With these two, the application writes BEGIN by hand, which Holdfast does not watch.
      if (!['pg', 'custom'].includes(setup.name))
        await expect(db.transaction(update)).rejects.toMatchObject({ code: 'CONFIG_INVALID' })
      await expect(update().then(update)).rejects.toMatchObject({ code: 'VERSION_CONFLICT' })
      expect(await valuesOf('select note from acme.item where id = 8')).toEqual(['new'])
    })
  }

  describe('if the `transaction` option sets the tenant', () => {
    const tenant = new AsyncLocalStorage<unknown>()
    const transaction = (work: Work) => {
      const id = tenant.getStore()
      return db.transaction(async (tx) => {
        await db.raw(tx, `set local app.tenant = '${id}'`)
        await db.raw(tx, `set local role ${role}`)
        await work(tx)
      })
    }
    const notes = () => valuesOf('select note from public.orders order by id')
    let secured: Holdfast<Foreign>
    beforeAll(() => {
      secured = db.connect({
        ...on.options,
        transaction,
        context: { capture: () => tenant.getStore(), restore: (id, work) => tenant.run(id, work) },
      })
      return () => secured.close()
    })

    it("sees only the rows of the request's tenant in every callback", async () => {
      async function edit(tx: Foreign): Promise<void> {
        await db.raw(tx, "update public.orders set note = 'a', version = 1")
        await updateVersioned(secured, tx, 'public.orders', KEY, 1, { note: 'b' })
        await mergeVersioned(secured, tx, 'public.orders', KEY, () => ({ note: 'c' }))
        expect(await readVersioned(secured, tx, 'public.orders', { id: 2 })).toBeUndefined()
        expect(await lockRows(secured, tx, 'public.orders', { id: 2 })).toEqual([])
      }
      await tenant.run('acme', () => transaction(edit))
      expect(await notes()).toEqual(['c', ''])
      for (const [name, call] of callers) {
        await run("update public.orders set note = ''")
        await tenant.run('acme', () => call(secured, `tenant-${name}`, edit))
        expect(await notes(), name).toEqual(['c', ''])
      }
    })

    it('rejects the versioned functions without tx', async () => {
      const outcomes = await tenant.run('acme', () =>
        Promise.allSettled([
          readVersioned(secured, 'public.orders', { id: 2 }),
          updateVersioned(secured, 'public.orders', { id: 2 }, 1, { note: 'taken' }),
          mergeVersioned(secured, 'public.orders', { id: 2 }, () => ({ note: 'taken' })),
        ]),
      )
      expect(await notes()).not.toContain('taken')
      const reason = { code: 'CONFIG_INVALID', message: expect.stringContaining('pass a tx') }
      expect(outcomes).toMatchObject([{ reason }, { reason }, { reason }])
    })
  })
})

describe.each(onPostgres)('$version $name on $driver with dates', (setup) => {
  connectForSuite(setup, [
    'create domain moment as timestamp(3)',
    'create domain deadline as moment',
    `create table booking (id integer, day date, starts timestamp, paid timestamptz, due deadline,
      reminders timestamp[], version integer)`,
    'insert into booking (id) values (1)',
  ])
  /** In New York, this is still the day before. In London, it is the same as UTC. */
  const DATE = new Date('2026-01-15T02:00:00Z')
  const COLUMNS = ['day', 'starts', 'paid']
  const disagrees =
    setup.name === 'mikro-orm' ||
    setup.name === 'prisma 8' ||
    (setup.name.startsWith('drizzle') && setup.driver !== 'postgres.js')
  const save = async (tx: Foreign, changes: Changes) => updateVersioned(hf, tx, 'booking', KEY, 1, changes)

  /** Returns the stored dates, or `rejected`. */
  async function datesAfter(write: () => unknown): Promise<string> {
    await run(
      "update booking set day = '2026-05-01', starts = '2026-05-01 12:00', paid = '2026-05-01 12:00Z', version = 1",
    )
    try {
      await write()
    } catch (error) {
      if (!String(error).includes('has no time zone')) throw error
      expect(await valuesOf('select version from booking')).toEqual([1])
      return 'rejected'
    }
    return String(await valuesOf("select concat_ws(', ', day, starts, paid at time zone 'utc') from booking"))
  }

  it('stores the same dates as the library in every callback', async () => {
    vi.stubEnv('TZ', 'America/New_York')
    async function write(tx: Foreign): Promise<void> {
      for (const column of COLUMNS) await db.setDate?.(tx, column, DATE)
    }
    const expected = await datesAfter(() => db.transaction(write))
    expect(expected).toMatch(/, 2026-01-15 02:00:00$/)
    for (const [name, call] of callers)
      expect(await datesAfter(() => call(hf, name, write)), name).toBe(expected)
  })

  describe.each(['UTC', 'America/New_York', 'Europe/London'])('in %s', (zone) => {
    const withoutZone = setup.driver === 'pglite' ? ['starts'] : ['day', 'starts']
    const isRejected = (column: string) => disagrees && zone !== 'UTC' && withoutZone.includes(column)

    it.each(COLUMNS)('stores a Date as the library does, or rejects it: %s', async (column) => {
      vi.stubEnv('TZ', zone)
      const changes = { [column]: DATE }
      const own = await datesAfter(() => db.transaction(async (tx) => db.setDate?.(tx, column, DATE)))
      // Sequelize's models write UTC into a `timestamp`, but read it as local time. Holdfast writes local time.
      const isLocal = setup.name === 'sequelize' && column === 'starts' && zone === 'America/New_York'
      const expected = isRejected(column) ? 'rejected' : isLocal ? own.replace('15 02:00', '14 21:00') : own
      for (const [name, open] of transactions) {
        expect(await datesAfter(() => open((tx) => save(tx, changes))), name).toBe(expected)
        const merge = (tx: Foreign) => mergeVersioned(hf, tx, 'booking', KEY, () => changes)
        expect(await datesAfter(() => open(merge)), name).toBe(expected)
      }
    })

    // Sequelize and PGlite disagree with themselves about a `timestamp`, as the other tests explain.
    const keys = ['sequelize', 'pglite'].includes(setup.name) ? ['paid'] : COLUMNS
    it.each(keys)(
      "finds a row by the library's Date, and by the Date that it has returned: %s",
      async (column) => {
        vi.stubEnv('TZ', zone)
        await run('update booking set version = 1')
        await hf.transaction(async (tx) => {
          await db.setDate?.(tx, column, DATE)
          const locked = await lockRows(hf, tx, 'booking', { [column]: DATE })
          expect(locked).toMatchObject([KEY])
          const found = await readVersioned(hf, tx, 'booking', { [column]: DATE })
          expect(found?.row).toMatchObject(KEY)
          for (const row of [locked[0], found?.row])
            expect(await lockRows(hf, tx, 'booking', { [column]: row?.[column] as Date })).toMatchObject([
              KEY,
            ])
        })
      },
    )

    // PGlite itself reads a `timestamp` as local time, and writes it as UTC.
    const stable = setup.name === 'pglite' && zone !== 'UTC' ? ['day', 'paid'] : COLUMNS
    it.each(stable)('never shifts a value that readVersioned has returned: %s', async (column) => {
      vi.stubEnv('TZ', zone)
      const allowed = [await datesAfter(() => {}), ...(isRejected(column) ? ['rejected'] : [])]
      async function saveAgain(): Promise<void> {
        const found = await readVersioned(hf, 'booking', KEY)
        await save(hf, { [column]: found?.row[column] as Date })
      }
      expect(allowed).toContain(await datesAfter(saveAgain))
    })
  })

  if (disagrees) {
    it('rejects a Date in a key, an array or a domain too, and stores text unchanged', async () => {
      vi.stubEnv('TZ', 'Asia/Tokyo')
      for (const changes of [{ due: DATE }, { reminders: [DATE] }])
        expect(await datesAfter(() => save(hf, changes))).toBe('rejected')
      const byTime = () => updateVersioned(hf, 'booking', { starts: new Date('2026-05-01T03:00Z') }, 1, KEY)
      expect(await datesAfter(byTime)).toBe('rejected')
      const text = DATE.toISOString()
      expect(await datesAfter(() => save(hf, { day: text, starts: text }))).toMatch(
        /^2026-01-15, 2026-01-15 02:00:00,/,
      )
    })
  }
})

describe.each(setups.filter(({ driver }) => driver === 'sqlite'))('$version $name on $driver', (setup) => {
  connectForSuite(setup, ["create table item as select 1 as id, '' as note, 1 as version"])

  it('runs the versioned functions without tx', async () => {
    expect(await readVersioned(hf, 'item', KEY)).toMatchObject({ version: '1' })
    await expect(readVersioned(hf, 'missing', KEY)).rejects.toThrow()
    await updateVersioned(hf, 'item', KEY, 1, { note: 'a' })
    await mergeVersioned(hf, 'item', KEY, ({ note }) => ({ note: `${note}b` }))
    expect(await valuesOf('select note from item')).toEqual(['ab'])
  })
})
