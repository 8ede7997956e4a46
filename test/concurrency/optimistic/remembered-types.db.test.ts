/** An update that repeats uses remembered column types. `changed-types.e2e.test.ts` compares many more migrations. */
import { updateVersioned } from 'holdfast/lock'
import { holdfast } from 'holdfast/pg'
import pg from 'pg'
import { describe, expect, it, onTestFinished, vi } from 'vitest'
import { z } from 'zod'
import type { Foreign } from '#support/foreign'
import { until } from '#support/wait'
import { recordRoundTrips } from '../../api/messages/statements.ts'
import { useDishes, type Value } from './dishes.ts'

const open = useDishes()
const lookupsIn = (trips: string[]) => trips.splice(0).filter((text) => text.includes('pg_attribute')).length
const TO_JSON = 'alter table $T alter a type jsonb using to_jsonb(a)'

it.each<[string, Value, string | null]>([
  ['varchar(5)', 'soup', 'soup'],
  ['char(3)', 'EUR', 'EUR'],
  ['char(3)[]', ['EUR'], '{EUR}'],
  ['bit(3)', '101', '101'],
  ['numeric(5, 2)', 1.005, '1.01'],
  ['float8', Number.NaN, 'NaN'],
  ['bigint', 2n ** 60n, '1152921504606846976'],
  ['boolean', false, 'false'],
  ['integer', null, null],
  ['date', '2026-05-01', '2026-05-01'],
  ['bytea', Buffer.from('a'), '\\x61'],
  ['mood', 'good', 'good'],
  ['recipe', '10115', '"10115"'],
  ['json', [], '[]'],
])('needs no lookup to repeat an update of %s', async (type, value, stored) => {
  const { save } = await open(type)
  expect(await save(value)).toBe(stored)
  const trips = recordRoundTrips()
  expect(await save(value)).toBe(stored)
  expect(lookupsIn(trips)).toBe(0)
})

it('updates an array of a domain', async () => {
  const { save, reruns } = await open('label[]')
  for (let i = 0; i < 3; i++) expect(await save(['hot'])).toBe('{hot}')
  expect(reruns()).toBe(0)
})

it('updates a table that has the name of a built-in type', async () => {
  const { save, reruns } = await open('text', 'text', 'line')
  for (let i = 0; i < 3; i++) expect(await save('soup')).toBe('soup')
  expect(reruns()).toBe(0)
})

describe('after a migration', () => {
  it.each<[from: string, to: string, before: Value, after: Value, stored: string, reruns: number]>([
    ['integer', 'bigint', 1, 2 ** 40, '1099511627776', 0],
    ['integer[]', 'bigint[]', [1], [2 ** 40], '{1099511627776}', 0],
    ['date', 'text', '2026-05-01', '2026-02-30', '2026-02-30', 0],
    ['mood', 'text', 'good', 'bad', 'bad', 0],
    ['real', 'float8', 1, 0.123456789012, '0.123456789012', 0],
    ['jsonb', 'text', 'soup', 'soup', 'soup', 0],
    ['text', 'jsonb', 'soup', '10115', '"10115"', 1],
  ])('from %s to %s, remembers the new type', async (from, to, before, after, stored, expected) => {
    const { save, repeat, run, reruns } = await open(from)
    await repeat(before)
    await run(`alter table $T alter a type ${to} using null`)
    for (let i = 0; i < 4; i++) expect(await save(after)).toBe(stored)
    const trips = recordRoundTrips()
    expect(await save(after)).toBe(stored)
    expect({ lookups: lookupsIn(trips), reruns: reruns() }).toEqual({ lookups: 0, reruns: expected })
  })

  it.each([
    ['bigint', 2 ** 40],
    ['text', 'soup'],
  ])('accepts a key that is only valid as %s, and still reports conflicts', async (type, id) => {
    const { hf, table, save, repeat, run } = await open('text')
    const saveStale = (id: number | string) => updateVersioned(hf, `one.${table}`, { id }, 1, { a: 'stew' })
    await repeat('soup')
    await expect(saveStale(1)).rejects.toMatchObject({ code: 'VERSION_CONFLICT' })
    await run(`alter table $T alter id type ${type}; update $T set id = '${id}'`)
    expect(await save('stew', { key: { id } })).toBe('stew')
    await expect(saveStale(id)).rejects.toMatchObject({ code: 'VERSION_CONFLICT' })
  })

  it('stores JSON if the update has waited for that migration', async () => {
    const { hf, table, run, url } = await open('text')
    const migration = new pg.Client(url)
    await migration.connect()
    onTestFinished(() => migration.end())
    await migration.query(`begin; ${TO_JSON.replace('$T', `one.${table}`)}`)
    const saving = updateVersioned(hf, `one.${table}`, { id: 1 }, 1, { a: '10115' })
    const waiting = `select from pg_locks where relation = 'one.${table}'::regclass and not granted`
    await until(async () => (await migration.query(waiting)).rowCount === 1)
    await migration.query('commit')
    await saving
    expect((await run('select a from $T')).rows).toEqual([{ a: '10115' }])
  })

  /** Returns a function that saves a text in a column that has become `jsonb` since the previous save. */
  async function openOutdated() {
    const dishes = await open('text')
    const { hf, table, run } = dishes
    const update = (tx: Foreign, version = 2, on = hf) =>
      updateVersioned(on, tx, `one.${table}`, { id: 1 }, version, { a: '10115' })
    const migrate = async (on = hf) => {
      await on.transaction((tx) => update(tx, 1, on))
      await run(TO_JSON)
    }
    return { ...dishes, update, migrate }
  }

  it('reruns a callback that catches every error', async () => {
    const { hf, update, migrate } = await openOutdated()
    await migrate()
    const result = await hf.transaction(async (tx) => {
      await tx.query('savepoint attempt')
      return update(tx).catch(() => tx.query('rollback to attempt').then(() => 'gave up'))
    })
    expect(result).toBe('3')
  })

  it('reruns a callback that replaces the error with its own', async () => {
    const { hf, update, migrate } = await openOutdated()
    await migrate()
    expect(await hf.transaction((tx) => update(tx).catch(() => Promise.reject(new Error('oops'))))).toBe('3')
  })

  it('succeeds in a transaction with one attempt', async () => {
    const { hf, update, migrate } = await openOutdated()
    await migrate()
    expect(await hf.transaction((tx) => update(tx), { retry: { maxAttempts: 1 } })).toBe('3')
  })

  it.each(['job', 'step', 'handler'])('does not use up the only attempt of a %s', async (kind) => {
    const { url, update, migrate, run } = await openOutdated()
    const pool = new pg.Pool({ connectionString: url })
    const hf = holdfast(pool)
    onTestFinished(() => hf.close().then(() => pool.end()))
    await migrate(hf)
    const ONCE = { retry: { maxAttempts: 1 } }
    const work = (tx: Foreign) => update(tx, 2, hf).catch(() => Promise.reject(new Error('oops')))
    const job = hf.job('save', (_: null, { transaction }) => transaction('save', work), ONCE)
    const saga = hf.saga('edit', (s, _: null) => s.transaction('save', work, ONCE))
    const topic = hf.topic('dishes', { events: { edited: z.null() }, key: String })
    if (kind === 'handler') await topic.publish(hf, 'edited', null)
    else await (kind === 'job' ? job : saga).start(hf, null)
    await hf.worker([job, saga, topic.consumer('menu', { edited: work }, ONCE)]).drain()
    expect((await run('select a, version from $T')).rows).toEqual([{ a: '10115', version: 3 }])
  })

  it('does not rerun a transaction that has used half of its time', async () => {
    const { hf, update, migrate } = await openOutdated()
    await migrate()
    let runs = 0
    await hf.transaction(async (tx) => {
      runs += 1
      const later = vi.spyOn(performance, 'now').mockReturnValue(performance.now() + 16_000)
      await update(tx).finally(() => later.mockRestore())
    })
    expect(runs).toBe(1)
  })

  it("succeeds in the application's own transaction, also through the transaction option", async () => {
    const { pool, update, migrate } = await openOutdated()
    let outer: pg.PoolClient | undefined
    async function inOwnTransaction<T>(work: (client: pg.PoolClient) => Promise<T>): Promise<T> {
      if (outer !== undefined) return work(outer)
      outer = await pool.connect()
      try {
        await outer.query('begin')
        return await work(outer)
      } finally {
        await outer.query('commit')
        outer.release()
        outer = undefined
      }
    }
    const hf = holdfast(pool, { transaction: inOwnTransaction })
    await migrate(hf)
    const saveTwice = async (client: pg.PoolClient) => [
      await update(client, 2, hf),
      await hf.transaction((tx) => update(tx, 3, hf)),
    ]
    expect(await inOwnTransaction(saveTwice)).toEqual(['3', '4'])
  })
})

it("looks up a text's type in the application's own transaction, but not a number's", async () => {
  const { hf, pool, table } = await open('text')
  const update = (tx: pg.PoolClient | typeof hf, version: number, a: Value) =>
    updateVersioned(hf, tx, `one.${table}`, { id: 1 }, version, { a })
  await update(hf, 1, 'soup')
  const client = await pool.connect()
  onTestFinished(() => client.release())
  const trips = recordRoundTrips()
  await client.query('begin')
  await update(client, 2, 7)
  const forNumber = lookupsIn(trips)
  await update(client, 3, 'stew')
  await client.query('commit')
  expect([forNumber, lookupsIn(trips)]).toEqual([0, 1])
})

it('shares remembered types between tenants that each have their own enum', async () => {
  const { save } = await open('mood')
  await save('good')
  const trips = recordRoundTrips()
  for (const tenant of ['two', 'one', 'two'] as const) expect(await save('good', { tenant })).toBe('good')
  expect(lookupsIn(trips)).toBe(0)
})

it('rarely reruns while tenants differ, and stops looking up once all are migrated', async () => {
  const { save, run, reruns } = await open('text', 'jsonb')
  for (let round = 0; round < 10; round++)
    for (const tenant of ['one', 'one', 'one', 'two'] as const) await save('soup', { tenant })
  expect(reruns()).toBeLessThanOrEqual(2)
  await run(TO_JSON)
  for (let i = 0; i < 10; i++) await save('soup')
  const trips = recordRoundTrips()
  await save('soup')
  expect(lookupsIn(trips)).toBe(0)
})

describe('triggers', () => {
  const trigger = (when: string, body: string) =>
    `create or replace function $T_f() returns trigger language plpgsql as $$ begin ${body}; end $$;
    create trigger t ${when} update on $T for each row execute function $T_f()`
  const setting = (version: string) =>
    trigger('after', `if pg_trigger_depth() = 1 then update $T set version = ${version}; end if; return null`)

  it('notices a new trigger in the next update', async () => {
    const { save, repeat, run } = await open('text')
    await repeat('soup')
    await run(setting('version + 7'))
    await save('stew')
    await run(`drop trigger t on $T; ${setting('0')}`)
    await expect(save('broth')).rejects.toMatchObject({ code: 'CONFIG_INVALID' })
  })

  it('does not repeat an update that a trigger has skipped', async () => {
    const { save, run } = await open('text')
    await save('soup')
    await run(`create sequence $T_calls; ${trigger('before', "perform nextval('$T_calls'); return null")}`)
    await expect(save('stew')).rejects.toThrow('skipped the update')
    expect((await run('select last_value::int as calls from $T_calls')).rows).toEqual([{ calls: 1 }])
  })
})

describe('for an ordinary role', () => {
  /** Saves as the owner, and returns a function that saves as a role with the permissions of `grants`. */
  async function openAsRole(type: string, first: Value, grants: string) {
    const { hf, table, run } = await open(type)
    await run(`grant usage on schema one to public; ${grants}`)
    await updateVersioned(hf, `one.${table}`, { id: 1 }, 1, { a: first })
    const seen: unknown[] = []
    const save = (a: Value) =>
      hf.transaction(async (tx) => {
        await tx.query('set local role pg_monitor')
        const saving = updateVersioned(hf, tx, `one.${table}`, { id: 1 }, 2, { a })
        return saving.catch((error) => Promise.reject(seen.push(error) && error))
      })
    return { save, seen }
  }
  const ALL = 'grant all on $T to public'
  const POLICY =
    'alter table $T enable row level security; create policy p on $T using (true) with check (a <> 13)'

  it.each([
    ['an invalid value', 'soup', ALL, '22P02'],
    ['a row that row security rejects', 13, `${ALL}; ${POLICY}`, '42501'],
    ['a missing permission', 2, 'grant select on $T to public', '42501'],
  ])('reports %s without a rerun', async (_, a, grants, sqlState) => {
    const { save, seen } = await openAsRole('numeric', 1, grants)
    await expect(save(a)).rejects.toMatchObject({ code: 'STATEMENT_FAILED', details: { sqlState } })
    expect(seen).toHaveLength(1)
  })

  it('updates a column that it may not read', async () => {
    const { save, seen } = await openAsRole(
      'text',
      'old',
      'grant update, select (id, version) on $T to public',
    )
    expect([await save('secret'), seen]).toEqual(['3', []])
  })

  it('updates a column whose type is in a schema that it may not use', async () => {
    const { save } = await openAsRole('two.mood', 'good', ALL)
    expect(await save('good')).toBe('3')
  })
})
