/** Runs the commands against SQLite and PostgreSQL. */

import { randomUUID } from 'node:crypto'
import { writeFileSync } from 'node:fs'
import { holdfast as connect } from 'holdfast'
import { createShards } from 'holdfast/shards'
import pg from 'pg'
import * as v from 'valibot'
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest'
import { tempFolder } from '#support/files'
import { freshDatabase } from '#support/postgres'
import { openSqlite } from '#support/sqlite'
import { freshStore } from '#support/stores'
import { holdfast } from './run.ts'

const folder = tempFolder('cli')
afterAll(folder.remove)
let files = 0

const stores = {
  sqlite: async () => ({ url: `sqlite:${folder.file(`${++files}.db`)}`, drop: async () => {} }),
  postgres: () => freshDatabase(),
} as const

describe.each(Object.entries(stores))('the command line on %s', (kind, fresh) => {
  let store: string
  let drop: () => Promise<void>
  beforeAll(async () => {
    const database = await fresh()
    store = database.url
    drop = database.drop
  })
  afterAll(() => drop())

  it('commands recommend migrate if the tables are missing', async () => {
    // None of these commands may create the SQLite file.
    for (const command of ['status', 'doctor', 'migrate --dry-run', 'dead-letters list']) {
      const { code, out, err } = await holdfast([...command.split(' '), '--store', store])
      if (kind === 'sqlite')
        expect([code, err]).toEqual([2, expect.stringMatching(/there is no file .*holdfast migrate/)])
      else if (command === 'doctor')
        expect([code, out]).toEqual([1, expect.stringMatching(/PROBLEM .*tables are missing/)])
      else if (command.startsWith('migrate'))
        expect([code, out]).toEqual([0, expect.stringMatching(/would migrate/)])
      else expect([code, err]).toEqual([1, expect.stringMatching(/do not exist; run "holdfast migrate"/)])
    }
  })

  it('concurrent runs of migrate create the tables only once', async () => {
    const outcomes = await Promise.all([1, 2, 3].map(() => holdfast(['migrate', '--store', store, '--json'])))
    expect(outcomes.map((o) => [o.code, o.err])).toEqual(outcomes.map(() => [0, '']))
    expect(outcomes.flatMap((o) => o.json().steps).sort()).toEqual(['version 1', 'version 2', 'version 3'])
    const again = await holdfast(['migrate', '--dry-run', '--store', store])
    expect([again.code, again.out]).toEqual([0, expect.stringMatching(/up to date/)])
  })

  it('doctor passes after migrate', async () => {
    const { code, json, err } = await holdfast(['doctor', '--store', store, '--json'])
    expect([code, err]).toEqual([0, ''])
    const { findings, ok } = json()
    expect(ok).toBe(true)
    expect(findings.filter((f: { level: string }) => f.level === 'problem')).toEqual([])
    expect(findings).toContainEqual({ check: 'schema', level: 'ok', found: 'schema version 3 of 3' })
  })

  it('status shows an empty store', async () => {
    const { code, json } = await holdfast([
      'status',
      '--store',
      store,
      '--rates',
      '100ms',
      '--max-dead',
      '0',
      '--json',
    ])
    expect(code).toBe(0)
    expect(json()).toMatchObject({
      outboxes: [],
      leases: [],
      failures: [],
      ok: true,
      rates: { publishedPerSecond: 0 },
    })
  })

  /** Returns the arguments that select a second, migrated database. */
  async function migrated() {
    const { url, drop } = await fresh()
    onTestFinished(drop)
    await holdfast(['migrate', '--store', url])
    const run = (script: string) =>
      runScript(url, `${kind === 'postgres' ? 'set search_path = holdfast;' : ''}${script}`)
    return { argv: ['--store', url], run }
  }

  it('rejects tables that only a newer version can use', async () => {
    const { argv, run } = await migrated()
    const newer = `update holdfast_schema set version = 99, readable_from = 99`
    await run(newer)
    for (const command of [
      'status',
      'dead-letters purge --all',
      'sagas purge --all',
      'sagas list',
      'locks list',
      'two-phase list',
      'replicas status',
      'migrate --dry-run',
      'migrate',
    ]) {
      const { code, err } = await holdfast([...command.split(' '), ...argv])
      expect([command, code, err]).toEqual([
        command,
        1,
        expect.stringMatching(/have schema version 99, which/),
      ])
    }
    const doctor = await holdfast(['doctor', ...argv])
    expect([doctor.code, doctor.out]).toEqual([1, expect.stringMatching(/PROBLEM .*schema version 99 of 3/)])
  })

  it('reports dropped tables instead of an empty backlog', async () => {
    const { argv, run } = await migrated()
    await run('drop table holdfast_outbox; drop table holdfast_work_rate_window')
    for (const command of ['status', 'migrate', 'migrate --dry-run']) {
      const { code, json } = await holdfast([...command.split(' '), ...argv, '--json'])
      expect([command, code, json().problems]).toEqual([
        command,
        1,
        [
          expect.stringMatching(/^holdfast_outbox is missing/),
          expect.stringMatching(/^holdfast_work_rate_window is missing/),
        ],
      ])
    }
    const doctor = await holdfast(['doctor', ...argv])
    expect([doctor.code, doctor.out]).toEqual([
      1,
      expect.stringMatching(/PROBLEM .*holdfast_outbox is missing/),
    ])
  })

  it('migrate --print prints SQL that creates the same tables, and can run twice', async () => {
    const empty = await fresh()
    try {
      const { out } = await holdfast(['migrate', '--print', '--dialect', kind])
      await runScript(empty.url, out)
      await runScript(empty.url, out)
      const { code, json } = await holdfast(['migrate', '--dry-run', '--json', '--store', empty.url])
      expect(code).toBe(0)
      expect(json().steps).toEqual([])
    } finally {
      await empty.drop()
    }
  })
})

it('creates the tables in the PostgreSQL schema that --schema selects', async () => {
  await using database = await freshDatabase()
  const argv = ['--store', database.url, '--schema', 'Hold fast']
  expect((await holdfast(['migrate', ...argv])).code).toBe(0)
  expect((await holdfast(['doctor', ...argv])).code).toBe(0)
  // Without --schema, no command may use or create a second, empty set of tables.
  for (const command of ['migrate', 'status']) {
    const { code, out } = await holdfast([command, '--store', database.url])
    expect([code, out]).toEqual([0, expect.stringContaining('schema "Hold fast"')])
  }
  await holdfast(['migrate', '--store', database.url, '--schema', 'other'])
  const unclear = await holdfast(['status', '--store', database.url])
  expect([unclear.code, unclear.err]).toEqual([64, expect.stringContaining('(Hold fast, other)')])
})

it('doctor reports missing privileges', async () => {
  await using database = await freshDatabase()
  await holdfast(['migrate', '--store', database.url])
  await runScript(
    database.url,
    `revoke create on schema public from public;
     drop role if exists holdfast_cli_reader; create role holdfast_cli_reader login;
     grant usage on schema holdfast to holdfast_cli_reader;
     grant select on all tables in schema holdfast to holdfast_cli_reader`,
  )
  const url = new URL(database.url)
  url.username = 'holdfast_cli_reader'
  const { code, json } = await holdfast(['doctor', '--store', url.href, '--json'])
  const problems = json().findings.filter((f: { level: string }) => f.level === 'problem')
  expect(code).toBe(1)
  expect(problems).toContainEqual(expect.objectContaining({ check: 'permissions-holdfast_outbox' }))
  expect(json().findings).toContainEqual(expect.objectContaining({ check: 'role', level: 'ok' }))
  await runScript(database.url, 'drop owned by holdfast_cli_reader; drop role holdfast_cli_reader')
})

it('reports a missing or invalid database file in one sentence', async () => {
  const { code, err } = await holdfast(['doctor', '--store', `sqlite:${folder.file('nowhere/x.db')}`])
  expect([code, err]).toEqual([2, expect.stringMatching(/^holdfast: there is no file .*\n$/)])
  const text = folder.file('text.db')
  writeFileSync(text, 'this is not a database, whatever its name says. '.repeat(40))
  const damaged = await holdfast(['status', '--store', `sqlite:${text}`])
  expect([damaged.code, damaged.err]).toEqual([
    2,
    expect.stringMatching(/^holdfast: SQLite reported that the file is not a database.*\n$/),
  ])
})

it('reports the specific cause of an invalid path or an unknown database', async () => {
  const file = await holdfast(['migrate', '--store', `sqlite:${folder.file('no/such/x.db')}`, '--json'])
  expect([file.code, file.json().error]).toEqual([
    2,
    {
      code: 'STORE_UNAVAILABLE',
      outcome: 'not-applied',
      message: expect.stringMatching(
        /^SQLite could not open the file \(.*\): check the path and the permissions of/,
      ),
    },
  ])
  await using database = await freshDatabase()
  const url = new URL(database.url)
  url.pathname = '/no_such_database'
  const { code, err } = await holdfast(['migrate', '--store', url.href])
  expect([code, err]).toEqual([
    2,
    expect.stringMatching(/^holdfast: PostgreSQL does not have the requested database .* not exist\)\n$/),
  ])
})

async function runScript(url: string, script: string): Promise<void> {
  if (url.startsWith('sqlite:')) {
    const db = openSqlite(url.slice('sqlite:'.length))
    db.exec(script)
    db.close()
    return
  }
  const client = new pg.Client({ connectionString: url })
  await client.connect()
  try {
    await client.query(script)
  } finally {
    await client.end()
  }
}

it('doctor counts the extra connections that are opened in addition to each pool', async () => {
  await using opened = await freshStore('postgres')
  const { out } = await holdfast(['doctor', '--store', opened.at, '--pool-size', '10', '--processes', '4'])
  expect(out).toContain('may open 48')
})

async function migratedDatabase(): Promise<string> {
  const { url, drop } = await freshDatabase()
  onTestFinished(() => drop())
  await holdfast(['migrate', '--store', url])
  return url
}

it('a sealed store is shown in status, and rejects writes with the outcome not-applied', async () => {
  const url = await migratedDatabase()
  const hf = connect(url)
  onTestFinished(() => hf.close())
  const orders = hf.topic('orders', { events: { placed: v.string() }, key: (id) => id })
  const shards = createShards({ stores: { hf }, storeOf: () => 'hf', home: 'hf' }, () => ({ work: [] }))
  await holdfast(['store', 'seal', '--store', url])
  const refusal = {
    code: 'STORE_UNAVAILABLE',
    outcome: 'not-applied',
    message: expect.stringContaining('sealed'),
  }
  // The first write is sent together with COMMIT, and the second runs in autocommit mode.
  await expect
    .soft(hf.transaction((tx) => orders.publish(tx, 'placed', 'soup')))
    .rejects.toMatchObject(refusal)
  await expect.soft(shards.of('ada')).rejects.toMatchObject(refusal)
  expect(await holdfast(['status', '--store', url])).toMatchObject({
    code: 1,
    out: expect.stringContaining('sealed for a move'),
  })
})

it('doctor names a table that the role cannot read', async () => {
  const url = await migratedDatabase()
  const role = `app_${randomUUID().slice(0, 8)}`
  await runScript(url, `create role ${role} login password 'secret'`)
  onTestFinished(() => runScript(url, `drop owned by ${role}; drop role ${role}`))
  const store = Object.assign(new URL(url), { username: role, password: 'secret' }).href
  const { code, out } = await holdfast(['doctor', '--store', store])
  expect(out).toMatch(
    /PROBLEM.*schema holdfast.*not allowed to select, insert, update, delete on holdfast_outbox\n/s,
  )
  expect(code).toBe(1)
})
