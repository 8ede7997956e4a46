/** Every way to migrate brings the stores of earlier releases to the tables of a new store, with all their rows. */
import { spawn, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { holdfast } from 'holdfast'
import { migrationSql } from 'holdfast/admin'
import { holdfast as onKysely } from 'holdfast/kysely'
import { createShards } from 'holdfast/shards'
import { Kysely, PostgresDialect } from 'kysely'
import pg from 'pg'
import * as v from 'valibot'
import { describe, expect, it, onTestFinished } from 'vitest'
import { root } from '#support/checkout'
import { tempFolder } from '#support/files'
import { freePorts } from '#support/ports'
import { freshPool } from '#support/postgres'
import { until } from '#support/wait'
import { holdfast as command } from '../cli/run.ts'
import { dumps, restore } from '../system/frozen/restore.ts'
import { isSqlite, query, rowsOf, runScript, shapeOf } from './inspect.ts'

const DIALECTS = ['postgres', 'sqlite']
/** This store lacks the most. */
const OLDEST = '0.1.0-22614157'
const restored = (dump: string, from = 'dumps') => restore(dump, { hasBranches: false, from })

function open(url: string) {
  const hf = holdfast(url)
  onTestFinished(() => hf.close())
  return hf
}

const printed = async (url: string, ...flags: string[]): Promise<string> =>
  (await command(['migrate', '--print', '--dialect', isSqlite(url) ? 'sqlite' : 'postgres', ...flags])).out

async function runPrinted(url: string): Promise<void> {
  await runScript(url, await printed(url))
  for (const statement of (await printed(url, '--outside-transaction')).split('--> statement-breakpoint'))
    await runScript(url, statement)
}

/** These change nothing but the tables. */
const MIGRATORS: Record<string, (url: string) => Promise<unknown>> = {
  'hf.migrate()': (url) => open(url).migrate(),
  async 'the command'(url) {
    const { code, err } = await command(['migrate', '--store', url])
    if (code !== 0) throw new Error(err)
  },
  'the printed SQL': runPrinted,
  'the printed SQL in a transaction': async (url) => runScript(url, `begin; ${await printed(url)} commit`),
}

const newShapes = new Map<boolean, string[]>()

async function expectCurrent(url: string): Promise<void> {
  if (!newShapes.has(isSqlite(url))) {
    using folder = tempFolder('new')
    await using database = await freshPool()
    const newUrl = isSqlite(url) ? `sqlite:${folder.file('db')}` : database.url
    const hf = holdfast(newUrl)
    await hf.migrate().finally(() => hf.close())
    newShapes.set(isSqlite(url), await shapeOf(newUrl))
  }
  expect(await shapeOf(url)).toEqual(newShapes.get(isSqlite(url)))
}

describe.each(Object.entries(MIGRATORS))('%s', (name, migrate) => {
  const isComplete = name === 'hf.migrate()' || !process.env.HOLDFAST_TEST_SHORT
  const wanted = dumps.filter((dump) => isComplete || dump.startsWith(OLDEST))

  it.each(wanted)('upgrades %s, and changes nothing the second time', async (dump) => {
    const url = await restored(dump)
    const rows = await rowsOf(url)
    for (const _run of [1, 2]) {
      await migrate(url)
      await expectCurrent(url)
      expect(await rowsOf(url)).toEqual(rows)
    }
  })

  it.each(DIALECTS)(
    'refuses a store from before the first release on %s, and changes nothing',
    async (dialect) => {
      const url = await restored(`2a7d8e73.${dialect}.sql`, 'too-old')
      const before = [await shapeOf(url), await rowsOf(url)]
      await expect(migrate(url)).rejects.toThrow(/older than release 0\.1\.0.*finish their work/s)
      expect([await shapeOf(url), await rowsOf(url)]).toEqual(before)
    },
  )
})

describe.each(DIALECTS)('on %s', (dialect) => {
  const oldest = () => restored(`${OLDEST}.${dialect}.sql`)

  it('tells the application and doctor to migrate, or that the store is too old for that', async () => {
    const tooOld = await restored(`2a7d8e73.${dialect}.sql`, 'too-old')
    for (const [url, advice] of [
      [await oldest(), 'run "holdfast migrate"'],
      [tooOld, 'cannot be upgraded'],
    ] as const) {
      const hf = open(url)
      await expect(hf.job('mail', () => {}).start(hf)).rejects.toMatchObject({
        code: 'SCHEMA_VERSION_MISMATCH',
        message: expect.stringContaining(advice),
      })
      expect(await command(['doctor', '--store', url])).toMatchObject({
        code: 1,
        out: expect.stringContaining(advice),
      })
    }
    await expect(open(tooOld).migrate()).rejects.toMatchObject({ code: 'SCHEMA_VERSION_MISMATCH' })
  })

  it('serve --migrate upgrades its store', async () => {
    const url = await oldest()
    using folder = tempFolder('serve')
    const [port] = await freePorts(1)
    writeFileSync(
      folder.file('holdfast.json'),
      JSON.stringify({ store: url, listen: { port, token: 'unauthenticated' } }),
    )
    const serve = spawn(process.execPath, [join(root, 'dist/cli/main.js'), 'serve', '--migrate'], {
      cwd: folder.path,
    })
    const closed = once(serve, 'close')
    let output = ''
    for (const stream of [serve.stdout, serve.stderr]) stream.on('data', (text) => (output += text))
    await until(() => output.includes(String(port)) || serve.exitCode !== null).finally(() => serve.kill())
    expect(await closed, output).toEqual([0, null])
    await expectCurrent(url)
  })

  it('shards.migrate() upgrades every store', async () => {
    const urls = [await oldest(), await restored(`0.1.0.${dialect}.sql`)] as const
    const stores = { a: holdfast(urls[0]), b: holdfast(urls[1]) }
    const shards = createShards({ stores, storeOf: (key) => key, home: 'a' }, () => ({ work: [] }))
    onTestFinished(() => shards.close())
    await shards.migrate()
    for (const url of urls) await expectCurrent(url)
  })

  it('finishes after a kill before any statement', async () => {
    const fixture = fileURLToPath(new URL('killed.mjs', import.meta.url))
    const versions = new Set<unknown>()
    const step = process.env.HOLDFAST_TEST_SHORT ? 5 : 1
    for (let statement = 1, isKilled = true; isKilled; statement += step) {
      const url = await oldest()
      await addSchedules(url)
      const { signal, status, stderr } = spawnSync(process.execPath, [fixture, url, String(statement)])
      isKilled = signal === 'SIGKILL'
      if (isKilled)
        versions.add(String((await query(url, `select version from ${table(url, 'schema')}`))[0]?.version))
      else expect(status, String(stderr)).toBe(0)
      const hf = holdfast(url)
      await hf.migrate().finally(() => hf.close())
      await expectCurrent(url)
    }
    expect(versions.size).toBeGreaterThan(1)
  })

  it('rewrites no table', async () => {
    const url = await oldest()
    const places = isSqlite(url)
      ? "select name, rootpage from sqlite_master where type = 'table'"
      : "select relname, relfilenode from pg_class where relkind = 'r' and relname like 'holdfast%'"
    const before = await query(url, places)
    await open(url).migrate()
    expect(await query(url, places)).toEqual(expect.arrayContaining(before))
  })
})

const table = (url: string, name: string): string => `${isSqlite(url) ? '' : 'holdfast.'}holdfast_${name}`

/** Makes the table too large for an index that blocks its writers. */
function addSchedules(url: string): Promise<void> {
  return runScript(
    url,
    `with recursive numbers (n) as (select 1 union all select n + 1 from numbers where n < 2000)
    insert into ${table(url, 'work_schedule')} (name, last_tick_ms, cron, timezone, is_declared, work_key, input)
    select 'digest/' || n, 0, '0 0 * * *', 'UTC', 0, 'customer ' || n, '"${'x'.repeat(1_000)}"' from numbers`,
  )
}

describe('the index of a large table', () => {
  async function largeStore(): Promise<string> {
    const url = await restored('0.1.0.postgres.sql')
    await addSchedules(url)
    return url
  }

  it('is built while writers go on, and again after its build was killed', async () => {
    const url = await largeStore()
    const report = new pg.Client(url)
    await report.connect()
    onTestFinished(() => report.end())
    await report.query('begin isolation level repeatable read; select 1')
    const killed = open(url)
      .migrate()
      .catch((error: unknown) => error)
    const builder =
      "from pg_stat_progress_create_index where datname = current_database() and phase = 'waiting for old snapshots'"
    await until(async () => (await query(url, `select ${builder}`)).length === 1)
    await runScript(
      url,
      "set lock_timeout = '1s'; update holdfast.holdfast_work_schedule set last_tick_ms = 1",
    )
    await query(url, `select pg_terminate_backend(pid) ${builder}`)
    expect(await killed).toMatchObject({ code: 'STORE_UNAVAILABLE' })
    await report.query('commit')

    expect((await command(['doctor', '--store', url])).out).toContain('index work_schedule_key is unfinished')
    expect((await command(['migrate', '--store', url])).out).toContain('index work_schedule_key')
    await expectCurrent(url)
  })

  it('is left to the printed steps outside the transaction', async () => {
    const url = await largeStore()
    await runScript(url, await printed(url))
    expect((await command(['migrate', '--dry-run', '--store', url])).out).toContain('index work_schedule_key')
    await runPrinted(url)
    await expectCurrent(url)
  })

  it('does not keep an application from starting if it has no pool on which to build it', async () => {
    const url = await largeStore()
    const pool = new pg.Pool({ connectionString: url })
    const db = new Kysely({ dialect: new PostgresDialect({ pool }) })
    onTestFinished(() => db.destroy())
    const warnings: string[] = []
    const hf = onKysely(db, {
      log: { debug() {}, info() {}, error() {}, warn: (text) => void warnings.push(text) },
    })
    await hf.migrate()
    await hf.job('mail', () => {}).start(hf)
    await hf.close()
    // The large table has two new indexes.
    expect(warnings).toEqual(Array(2).fill(expect.stringContaining('run "holdfast migrate"')))
  })
})

it.each(['billing', `it's "$holdfast$" \\ $& @schema@`])(
  'migrates the schema %s, also with its printed SQL',
  async (schema) => {
    for (const isPrinted of [false, true]) {
      await using database = await freshPool()
      const hf = holdfast(database.url, { schema })
      await (isPrinted ? runScript(database.url, await migrationSql(hf)) : hf.migrate())
      const topic = hf.topic('orders', { events: { paid: v.number() }, key: String })
      const seen: unknown[] = []
      await topic.publish(hf, 'paid', 7)
      await hf.worker([topic.consumer('mail', { paid: (_, n) => seen.push(n) })]).drain()
      await hf.close()
      expect(seen).toEqual([7])
    }
  },
)
