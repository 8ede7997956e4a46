import { randomBytes } from 'node:crypto'
import { expect, it } from 'vitest'
import { freshPool } from '#support/postgres'
import { migrationSql } from '../../../src/api/entries/admin.ts'
import { freshShop, openShop, record } from './shop.ts'

const GRANTS = `select nspname from pg_namespace, aclexplode(nspacl) where nspname = $1 and nspname <> 'public' and grantee <> nspowner
  union all select relname from pg_class c join pg_namespace n on n.oid = relnamespace, aclexplode(relacl)
  where nspname = $1 and grantee <> relowner`

it.each([
  ['migrate', undefined],
  ['migrate', 'public'],
  ['migrationSql', undefined],
  ['migrationSql', `it's "$holdfast$" \\`],
])(
  '%s grants other roles no access despite ALTER DEFAULT PRIVILEGES, with the schema %s',
  async (way, schema) => {
    await using database = await freshPool()
    const { pool } = database
    const role = `anon_${randomBytes(4).toString('hex')}`
    await pool.query(`create role ${role}; alter default privileges grant all on schemas to ${role}, public;
    alter default privileges grant all on tables to ${role}, public;
    alter default privileges in schema public grant all on sequences to ${role}`)
    const { hf } = openShop(database.url, { schema })
    if (way === 'migrate') await hf.migrate()
    else await pool.query(await migrationSql(hf))
    const grants = async () => (await pool.query(GRANTS, [schema ?? 'holdfast'])).rows
    expect(await grants()).toEqual([])
    expect(await migrationSql(hf, { outsideTransaction: true })).toContain('create index concurrently')

    const outbox = `"${(schema ?? 'holdfast').replaceAll('"', '""')}".holdfast_outbox`
    await pool.query(`grant insert on ${outbox} to ${role}`)
    await hf.migrate()
    await pool.query(await migrationSql(hf))
    expect(await grants()).toHaveLength(1)
    await hf.close()
    await pool.query(`drop owned by ${role}; drop role ${role}`)
  },
)

it('delivers events after a test suite has emptied the `public` schema, and with an empty search_path', async () => {
  const first = await freshShop('postgres')
  await first.hf.transaction(async (tx) => {
    const tables = await tx.query(`select tablename from pg_tables where schemaname = 'public'`)
    expect(tables).toEqual([{ tablename: 'effect' }])
    await tx.execute('truncate effect')
    await tx.execute(`set local search_path = ''`)
    await first.orders.publish(tx, 'placed', { id: 'a', n: 1 })
  })
  const { hf, orders, effects } = openShop(first.url)
  await hf.migrate()
  await hf.worker([orders.consumer('c', { placed: (tx, { id }) => record(tx, id) })]).drain()
  expect(await effects()).toEqual(['a'])
})
