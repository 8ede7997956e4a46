/** Two updates that expect the same version must never both succeed, with any column type or trigger. */

import { updateVersioned as updateIn } from 'holdfast/lock'
import { holdfast } from 'holdfast/sqlite'
import { afterAll, beforeAll, expect, it } from 'vitest'
import { readVersioned, updateVersioned } from '#support/on-store'
import { openSqlite } from '#support/sqlite'
import type { StoreAt } from '#support/store-at'
import { freshStore, type StoreKind } from '#support/stores'
import type { GivenVersion, Version } from '../../../src/concurrency/optimistic/version.ts'
import type { Store } from '../../../src/store/store.ts'

let opened: Record<StoreKind, StoreAt>
beforeAll(async () => {
  opened = {
    postgres: await freshStore('postgres', {
      pool: { options: '-c TimeZone=America/New_York' },
    }),
    sqlite: await freshStore('sqlite'),
  }
  await opened.postgres.store.execute(
    'create domain seconds as timestamptz(0); create domain changed as seconds; create domain counter as integer',
  )
})
afterAll(() => Promise.all(Object.values(opened).map((one) => one[Symbol.asyncDispose]())))

const KEY = { id: 1 }
/** The only number that these tests pass as a timestamp. */
const SECONDS = '1600000000'
let tables = 0

/** Creates a table with one row, then runs `statements` with `$T` replaced by the table's name. */
async function tableWith(database: StoreKind, column: string, ...statements: string[]) {
  const { store } = opened[database]
  const table = `note_${++tables}`
  for (const text of [
    `create table $T (id integer, body text, version ${column})`,
    "insert into $T (id, body) values (1, 'old')",
    ...statements,
  ])
    await store.execute(text.replaceAll('$T', table))
  const update = (tx: Parameters<typeof updateVersioned>[0], expected: GivenVersion) =>
    updateVersioned(
      tx,
      table,
      KEY,
      expected,
      { body: 'new' },
      { kind: /^\d+$/.test(String(expected)) && expected !== SECONDS ? 'counter' : 'timestamp' },
    )
  return { store, table, update }
}

async function versionOf(store: Store, table: string, kind: 'counter' | 'timestamp'): Promise<Version> {
  return (await store.transaction((tx) => readVersioned(tx, table, KEY, { kind })))?.version as Version
}

function trigger(when: string, body: string): string {
  return `create function $T_f() returns trigger language plpgsql as $$ begin ${body}; end $$;
    create trigger t ${when} update on $T for each row execute function $T_f()`
}
const afterInPostgres = (value: string) =>
  trigger('after', `if pg_trigger_depth() = 1 then update $T set version = ${value}; end if; return null`)
const afterInSqlite = (value: string) =>
  `create trigger $T_t after update on $T begin update $T set version = ${value}; end`

it.each<[StoreKind, 'counter' | 'timestamp', string, ...string[]]>([
  ['postgres', 'timestamp', 'timestamptz(0) default now()'],
  ['postgres', 'timestamp', 'timestamp(2) default now()'],
  ['postgres', 'timestamp', "timestamp default now() + interval '1 hour'"],
  ['postgres', 'timestamp', 'changed default now()'],
  ['postgres', 'counter', 'counter default 1'],
  ['postgres', 'counter', 'numeric default 1e30'],
  [
    'postgres',
    'counter',
    'smallint default 1',
    trigger('before', 'new.version = old.version + 7; return new'),
  ],
  ['postgres', 'counter', 'bigint default 1', afterInPostgres('version + 7')],
  ['sqlite', 'timestamp', 'datetime default current_timestamp'],
  ['sqlite', 'timestamp', "text default '2999-01-01T00:00:00.123456+05:30'"],
  ['sqlite', 'counter', 'integer default 1', afterInSqlite('version + 7')],
])(
  'on %s, only one of two concurrent updates succeeds, and it returns the stored %s (column: %s)',
  async (database, kind, ...definition) => {
    const { store, table, update } = await tableWith(database, ...definition)
    for (let round = 0; round < 3; round++) {
      const seen = await versionOf(store, table, kind)
      const results = await Promise.all(
        [1, 2].map(() => store.transaction((tx) => update(tx, seen)).catch((error) => error.code)),
      )
      expect(new Set(results)).toEqual(new Set(['VERSION_CONFLICT', await versionOf(store, table, kind)]))
    }
  },
)

it("a versioned update stores the session's local time if the version column has no time zone", async () => {
  const { store, table, update } = await tableWith('postgres', "timestamp default '2020-01-01'")
  const rows = await store.transaction(async (tx) => {
    await update(tx, '2020-01-01 00:00:00')
    return tx.query(
      `select id from ${table} where version between localtimestamp and clock_timestamp()::timestamp`,
    )
  })
  expect(rows).toEqual([KEY])
})

const INSTANT = '2020-01-01 00:00:00'
const SECOND_ROW = "insert into $T (id, body) values (1, 'old')"
const RENAMED = 'alter table $T rename column version to other'

it.each<[StoreKind, string, GivenVersion, string, ...string[]]>([
  ['postgres', 'a date', '2020-01-01', "date default '2020-01-01'"],
  ['postgres', 'infinity', 'infinity', "timestamptz default 'infinity'"],
  ['postgres', 'a float', 1n, 'real default 1'],
  ['postgres', 'text', 1n, "text default '1'"],
  ['postgres', 'null', 1n, 'integer'],
  ['postgres', 'a missing column', 1n, 'integer', RENAMED],
  ['postgres', 'a key of two rows', 1n, 'integer default 1', SECOND_ROW],
  [
    'postgres',
    'a BEFORE trigger that keeps the version',
    INSTANT,
    `timestamp default '${INSTANT}'`,
    trigger('before', 'new.version = old.version; return new'),
  ],
  ['postgres', 'an AFTER trigger that lowers the version', 1n, 'integer default 1', afterInPostgres('0')],
  [
    'postgres',
    'an INSTEAD OF trigger',
    1n,
    'integer default 1',
    'alter table $T rename to $T_base; create view $T as table $T_base',
    trigger('instead of', 'update $T_base set body = new.body, version = new.version; return new'),
  ],
  ['sqlite', 'a date', '2020-01-01', "text default '2020-01-01'"],
  ['sqlite', 'seconds since 1970', SECONDS, `integer default ${SECONDS}`],
  ['sqlite', 'a float', 1n, 'real default 1'],
  ['sqlite', 'an overflow', 2n ** 63n - 1n, 'integer default 9223372036854775807'],
  ['sqlite', 'a missing column', 1n, 'integer', RENAMED],
  ['sqlite', 'a key of two rows', 1n, 'integer default 1', SECOND_ROW],
  [
    'sqlite',
    'a trigger that keeps the version',
    INSTANT,
    `text default '${INSTANT}'`,
    afterInSqlite('old.version'),
  ],
])(
  'on %s, a versioned update throws CONFIG_INVALID given %s, and writes nothing even if the error is caught',
  async (database, _, expected, ...definition) => {
    const { store, table, update } = await tableWith(database, ...definition)
    const errors: unknown[] = []
    await Promise.allSettled([
      store.transaction((tx) => update(tx, expected).catch((error) => errors.push(error))),
    ])
    expect(errors).toMatchObject([{ code: 'CONFIG_INVALID' }])
    expect(await store.query(`select distinct body from ${table}`)).toEqual([{ body: 'old' }])
  },
)

it.each<[StoreKind, string, string]>([
  ['postgres', 'a trigger', trigger('before', 'return null')],
  [
    'postgres',
    'row security',
    'alter table $T enable row level security; create policy p on $T for select using (true)',
  ],
  ['sqlite', 'a trigger', 'create trigger $T_t before update on $T begin select raise(ignore); end'],
])('on %s, a versioned update throws if %s silently skips the row', async (database, _, statement) => {
  const { store, table, update } = await tableWith(database, 'integer default 1', statement)
  await store.transaction(async (tx) => {
    // Row security does not apply to a superuser.
    if (database === 'postgres')
      await tx.execute(`grant all on ${table} to public; set local role pg_monitor`)
    await expect(update(tx, 1n)).rejects.toMatchObject({
      code: 'STATEMENT_FAILED',
      message: expect.stringContaining('skipped the update'),
    })
  })
})

it('undoes only the rejected update in a synchronous transaction', async () => {
  const { store, table } = await tableWith('sqlite', 'integer default 1', SECOND_ROW)
  const db = openSqlite(opened.sqlite.at)
  const hf = holdfast(db)
  db.exec(`begin; update ${table} set body = 'earlier'`)
  expect(() => updateIn(hf, db, table, KEY, 1n, { body: 'new' })).toThrow('the key matches 2 rows')
  db.exec('commit')
  await hf.close()
  db.close()
  expect(await store.query(`select distinct body from ${table}`)).toEqual([{ body: 'earlier' }])
})

const SETS_NOW = trigger('before', 'new.version = now(); return new')

it.each(['timestamptz', 'timestamp(3)'])(
  'retries if a now() trigger would move a %s version backwards',
  async (type) => {
    const { store, table, update } = await tableWith('postgres', `${type} default '${INSTANT}'`, SETS_NOW)
    const stored = await store.transaction(async (tx) => {
      await tx.query('select pg_sleep(0.002)')
      if (tx.attempt === 1) await store.execute(`update ${table} set body = 'younger'`)
      return update(tx, await versionOf(store, table, 'timestamp'))
    })
    expect(stored).toBe(await versionOf(store, table, 'timestamp'))
  },
)

it.each([
  ['a second update in one transaction', 'timestamptz', INSTANT],
  ['a version from the future', 'timestamptz', '2999-01-01 00:00:00'],
  ['whole seconds', 'timestamptz(0)', INSTANT],
])(
  'throws CONFIG_INVALID instead of retrying if a now() trigger cannot increase the version, given %s',
  async (_, type, first) => {
    const { store, update } = await tableWith('postgres', `${type} default '${first}'`, SETS_NOW)
    await expect(store.transaction(async (tx) => update(tx, await update(tx, first)))).rejects.toMatchObject({
      code: 'CONFIG_INVALID',
    })
  },
)
