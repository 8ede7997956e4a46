/** Where nothing is prepared, a stored function looks for triggers and verifies the types, because it keeps its plan. */
import { type Holdfast, silentLog } from 'holdfast'
import { holdfast as onKysely } from 'holdfast/kysely'
import { updateVersioned } from 'holdfast/lock'
import { holdfast as onPg } from 'holdfast/pg'
import { Kysely, PostgresDialect, sql } from 'kysely'
import pg from 'pg'
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest'
import type { Foreign } from '#support/foreign'
import { freshDatabase } from '#support/postgres'
import { recordRoundTrips } from '../../api/messages/statements.ts'

let database: Awaited<ReturnType<typeof freshDatabase>>
let tables = 0
beforeAll(async () => {
  database = await freshDatabase('migrated')
})
afterAll(() => database.drop())

const trigger = (when: string, each: string, body: string) =>
  `create function $T_f() returns trigger language plpgsql as $$ begin ${body}; end $$;
  create trigger t ${when} update on $T for each ${each} execute function $T_f()`
const setting = (version: string) =>
  trigger(
    'after',
    'row',
    `if pg_trigger_depth() = 1 then update $T set version = ${version}; end if; return null`,
  )

describe.each(['pg', 'Kysely'])('on %s', (library) => {
  /** Creates a table, and saves its row until that takes the shortest path. Each transaction begins with `first`. */
  async function open({ schema = 'holdfast', setUp = '', first = '', type = 'text', mode = {} } = {}) {
    const table = `dish_${++tables}`
    const trips = recordRoundTrips()
    const pool = new pg.Pool({ connectionString: database.url, max: 4 })
    const options = { log: silentLog, schema }
    const hf: Holdfast<Foreign> =
      library === 'pg'
        ? onPg(pool, { ...options, prepare: false })
        : onKysely(new Kysely({ dialect: new PostgresDialect({ pool }) }), { ...options, pool })
    onTestFinished(() => hf.close().then(() => pool.end()))
    const run = (text: string) => pool.query(text.replaceAll('$T', table))
    await run(`
      create table $T (id integer primary key, "a ""b"", c" ${type}, version integer not null default 1);
      create table $T_log (n integer);
      grant all on $T to public;
      insert into $T (id) values (1);
      ${setUp}`)
    const stored = async () => (await run('select "a ""b"", c" as value, version from $T')).rows[0]
    let [version, reruns] = ['1', 0]
    const update = async (tx: Foreign, value: string | number) =>
      updateVersioned(hf, tx, table, { id: 1 }, version, { 'a "b", c': value })
    async function saveAlone(value: string | number): Promise<void> {
      version = await update(hf, value)
    }
    async function save(value: string | number, before = first): Promise<string> {
      reruns -= 1
      version = await hf.transaction(async (tx) => {
        reruns += 1
        if (before) await (library === 'pg' ? tx.query(before) : sql.raw(before).execute(tx))
        return update(tx, value)
      }, mode)
      return version
    }
    for (let i = 0; i < 2; i++) await save(type === 'text' ? 'soup' : 1)
    trips.length = 0
    return { run, save, saveAlone, stored, trips, reruns: () => reruns }
  }

  it.each([
    ['text', 'stew'],
    ['integer', 7],
  ])('plans no catalog query for an update of %s', async (type, value) => {
    const { save, saveAlone, stored, trips } = await open({ type })
    await save(value)
    await saveAlone(value)
    expect(trips.filter((text) => /pg_(?:trigger|class|attribute|typeof)/.test(text))).toEqual([])
    expect(trips).toHaveLength(library === 'pg' ? 4 : 6)
    expect(await stored()).toEqual({ value, version: 5 })
  })

  it.each([
    ['AFTER', setting('0')],
    ['BEFORE', trigger('before', 'row', 'new.version := old.version; return new')],
  ])('notices a new %s trigger that keeps the version from growing', async (_, create) => {
    const { save, run, stored } = await open()
    await run(create)
    await expect(save('stew')).rejects.toMatchObject({ code: 'CONFIG_INVALID' })
    expect(await stored()).toEqual({ value: 'soup', version: 3 })
  })

  it('returns the version that a new trigger has stored, and reruns only once', async () => {
    const { save, run, reruns } = await open()
    await run(setting('version + 9'))
    for (const version of ['13', '23', '33', '43', '53']) expect(await save('stew')).toBe(version)
    expect(reruns()).toBe(1)
  })

  it('commits the write of a new statement trigger once', async () => {
    const { save, run } = await open()
    await run(trigger('before', 'statement', 'insert into $T_log values (1); return null'))
    await save('stew')
    expect((await run('select from $T_log')).rowCount).toBe(1)
  })

  it('does not round a value to the former type of its column', async () => {
    const { save, run, stored, reruns } = await open({ type: 'real' })
    await run('alter table $T alter "a ""b"", c" type float8')
    await save(0.123456789012)
    expect([(await stored()).value, reruns()]).toEqual([0.123456789012, 0])
  })

  it.each([
    ["without Holdfast's tables", { schema: 'never_migrated' }],
    ["for a role that may not use Holdfast's schema", { first: 'set local role pg_monitor' }],
    ['at repeatable read', { mode: { isolation: 'repeatable-read' } }],
    ['on a table with an AFTER trigger', { setUp: trigger('after', 'row', 'return null') }],
  ])('needs no rerun %s', async (_, options) => {
    const { save, reruns } = await open(options)
    expect([await save('stew'), reruns()]).toEqual(['4', 0])
  })

  it('reruns once if only later transactions switch to such a role', async () => {
    const { save, stored, reruns } = await open()
    for (let i = 0; i < 6; i++) await save('stew', i % 2 ? '' : 'set local role pg_monitor')
    expect([await stored(), reruns()]).toEqual([{ value: 'stew', version: 9 }, 1])
  })
})
