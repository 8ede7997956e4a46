/** Without `tx`, a repeated update of a plain table is one statement that commits by itself. */
import { silentLog } from 'holdfast'
import { createLocks, updateVersioned } from 'holdfast/lock'
import { holdfast } from 'holdfast/pg'
import pg from 'pg'
import { afterAll, beforeAll, expect, it, onTestFinished, vi } from 'vitest'
import { freshDatabase } from '#support/postgres'
import { tcpProxy } from '#support/tcp-proxy'
import { until } from '#support/wait'
import { recordRoundTrips } from '../../api/messages/statements.ts'

let database: Awaited<ReturnType<typeof freshDatabase>>
let tables = 0
beforeAll(async () => {
  database = await freshDatabase('migrated')
})
afterAll(() => database.drop())

/** Creates a table, and saves its first row until that takes the shortest path. `$T` in `run` is the table. */
async function open({ url = database.url, options = '', schema = 'holdfast', setUp = '' } = {}) {
  const table = `dish_${++tables}`
  const other = new pg.Client(database.url)
  await other.connect()
  const pool = new pg.Pool({ connectionString: url, options, max: 4 })
  const hf = holdfast(pool, { log: silentLog, schema })
  onTestFinished(async () => {
    await other.end()
    await hf.close()
    await pool.end()
  })
  const run = (text: string) => other.query(text.replaceAll('$T', table))
  await run(`
    create table $T (id integer, name text, version integer not null default 1);
    create table $T_log (n integer);
    insert into $T (id, name) values (1, 'soup'), (2, 'a'), (2, 'b');
    ${setUp}`)
  const save = (version: number, name = 'stew', id = 1) =>
    updateVersioned(hf, table, { id }, version, { name })
  for (const version of [1, 2]) await save(version, 'soup')
  const stored = async () => (await run('select name, version from $T where id = 1')).rows[0]
  const isWaiting = async () =>
    (await run('select from pg_locks where pg_backend_pid() = any(pg_blocking_pids(pid))')).rowCount !== 0
  return { hf, run, save, stored, isWaiting }
}

const UNCHANGED = { name: 'soup', version: 3 }
const trigger = (when: string, each: string, body: string) =>
  `create function $T_f() returns trigger language plpgsql as $$ begin ${body}; end $$;
  create trigger t ${when} update on $T for each ${each} execute function $T_f()`
const RESETS_VERSION = trigger(
  'after',
  'row',
  'if pg_trigger_depth() = 1 then update $T set version = 0; end if; return null',
)

it.each(['holdfast', 'never_migrated'])('takes one round trip with the schema %s', async (schema) => {
  const { save, stored } = await open({ schema })
  const trips = recordRoundTrips()
  expect(await save(3)).toBe('4')
  expect(trips).toHaveLength(1)
  expect(await stored()).toEqual({ name: 'stew', version: 4 })
})

it('reports a conflict, and stays on one round trip', async () => {
  const { save } = await open()
  await expect(save(2)).rejects.toMatchObject({ code: 'VERSION_CONFLICT', details: { actual: '3' } })
  const trips = recordRoundTrips()
  await save(3)
  expect(trips).toHaveLength(1)
})

it('lets exactly one of several concurrent updates succeed', async () => {
  const { save } = await open()
  const results = await Promise.all([...'abcdef'].map((name) => save(3, name).catch(({ code }) => code)))
  expect(results.sort()).toEqual(['4', ...Array(5).fill('VERSION_CONFLICT')])
})

it('changes neither of two rows that match the key', async () => {
  const { save, run } = await open()
  await expect(save(1, 'both', 2)).rejects.toMatchObject({ code: 'CONFIG_INVALID' })
  expect((await run(`select from $T where name = 'both'`)).rowCount).toBe(0)
})

it('stores JSON after the column has become jsonb', async () => {
  const { save, run, stored } = await open()
  await run('alter table $T alter name type jsonb using to_jsonb(name)')
  await save(3, '10115')
  expect(await stored()).toEqual({ name: '10115', version: 4 })
})

it.each([
  ['AFTER', RESETS_VERSION],
  ['BEFORE', trigger('before', 'row', 'new.version := old.version; return new')],
])('notices a new %s trigger that keeps the version from growing', async (_, create) => {
  const { save, run, stored } = await open()
  await run(create)
  await expect(save(3)).rejects.toMatchObject({ code: 'CONFIG_INVALID' })
  expect(await stored()).toEqual(UNCHANGED)
})

it.each(['read\\ committed', 'repeatable\\ read'])(
  'notices a trigger for whose creation it has waited, if the default level is %s',
  async (level) => {
    const { save, run, stored, isWaiting } = await open({
      options: `-c default_transaction_isolation=${level}`,
    })
    await run(`begin; ${RESETS_VERSION}`)
    const saving = save(3).catch(({ code }) => code)
    await until(isWaiting)
    await run('commit')
    expect([await saving, await stored()]).toEqual(['CONFIG_INVALID', UNCHANGED])
  },
)

it('commits the write of a new statement trigger once', async () => {
  const { save, run } = await open()
  await run(trigger('before', 'statement', 'insert into $T_log values (1); return null'))
  await save(3)
  expect((await run('select from $T_log')).rowCount).toBe(1)
})

it('does not try the single statement on a table that has a trigger', async () => {
  const trips = recordRoundTrips()
  const { save } = await open({ setUp: trigger('before', 'row', 'return new') })
  await save(3)
  expect(trips.filter((text) => text.includes('with updated'))).toEqual([])
})

it('is fenced under a lock', async () => {
  const { hf, save, run, stored } = await open()
  const locks = createLocks(hf)
  onTestFinished(() => locks.close())
  const saving = locks.withLock('menu', async () => {
    await run(`update holdfast.holdfast_fence set token = token + 1, holder = 'next'`)
    await save(3)
  })
  await expect(saving).rejects.toMatchObject({ outcome: 'not-applied' })
  expect(await stored()).toEqual(UNCHANGED)
})

const TIMEOUT = { code: 'TRANSACTION_TIMEOUT', outcome: 'not-applied' }

it.each(['select from $T for update', 'lock table $T'])('times out behind "%s"', async (lock) => {
  const { save, run, stored, isWaiting } = await open()
  await run(`begin; ${lock}`)
  const timers = vi.spyOn(globalThis, 'setTimeout')
  onTestFinished(() => timers.mockRestore())
  const saving = save(3).catch((error) => error)
  const deadlines = timers.mock.calls.filter(([, ms]) => ms === 30_000)
  await until(isWaiting)
  for (const [fire] of deadlines) fire()
  expect(await saving).toMatchObject(TIMEOUT)
  await run('commit')
  expect(await stored()).toEqual(UNCHANGED)
})

it('reports a statement that the server has cancelled as a timeout', async () => {
  const { save, run, isWaiting } = await open()
  await run('begin; select from $T for update')
  const saving = save(3).catch((error) => error)
  await until(isWaiting)
  await run('select pg_cancel_backend(pid) from pg_locks where pg_backend_pid() = any(pg_blocking_pids(pid))')
  expect(await saving).toMatchObject(TIMEOUT)
})

it('reports COMMIT_UNKNOWN if the reply is lost, and does not repeat the update', async () => {
  const url = new URL(database.url)
  let isCutting = false
  const proxy = await tcpProxy({
    target: { host: url.hostname, port: Number(url.port) },
    onChunk: (_, direction) => (isCutting && direction === 'down' ? 'cut' : undefined),
  })
  onTestFinished(() => proxy.close())
  url.port = String(proxy.port)
  const { save, stored } = await open({ url: url.href })
  isCutting = true
  await expect(save(3)).rejects.toMatchObject({ code: 'COMMIT_UNKNOWN', outcome: 'unknown' })
  await until(async () => (await stored()).version === 4)
})
