/** Starts the servers of each topology, with the application's tables and Holdfast's. */
import { execFileSync } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { createIdGenerator, feistel } from 'holdfast/id'
import { expect, onTestFinished } from 'vitest'
import { startPgpool } from '#support/database/pgpool'
import { pgbouncerServer } from '#support/pgbouncer'
import { freshDatabase } from '#support/postgres'
import { debianPostgres, startPostgres } from '#support/postgres-server'
import { holdfast as command } from '../../cli/run.ts'
import { open, query, range } from '../../shards/client.ts'
import { connect, type Library, run } from '../../shards/shop.ts'
import { COLUMNS, type Layout, TABLES } from './application.ts'

export interface Running {
  readonly layout: Layout
  /** The names of the stores. Default: one store. */
  readonly stores?: readonly string[]
  /** The start of each table's name. Default: none. */
  readonly prefix?: string
  /** Direct connection strings that together show all rows of the application's tables. */
  readonly readFrom: readonly string[]
  /** The bank's store. Default: a database of its own. */
  readonly bank?: { readonly url: string; readonly schema: string }
  /** Runs the application's requests under a fault, or checks their cost. Default: it only runs them. */
  during?(requests: () => Promise<void>): Promise<void>
}

export interface Topology {
  /** Its column in the table of the scaling page. */
  readonly title: string
  readonly libraries: readonly Library[]
  readonly needsCitus?: true
  start(): Promise<Running>
}

export const CITUS_URL = process.env.HOLDFAST_TEST_CITUS_URL

export const TOPOLOGIES: readonly Topology[] = [
  { title: 'one server', libraries: ['pg'], start: oneServer },
  { title: 'PgBouncer', libraries: ['pg'], start: behindPgbouncer },
  { title: 'Pgpool-II', libraries: ['pg', 'kysely'], start: behindPgpool },
  { title: 'restored store', libraries: ['pg'], start: restoredStore },
  { title: 'shards', libraries: ['pg', 'kysely'], start: twoServers },
  { title: 'shards on one pool', libraries: ['pg'], start: onePool },
  { title: 'Citus coordinator', libraries: ['pg'], needsCitus: true, start: onCoordinator },
  { title: 'Citus workers', libraries: ['pg'], needsCitus: true, start: onWorkers },
]

/** Creates a database on the shared test server, with all tables. */
export async function plainDatabase(prefix = ''): Promise<string> {
  const { url, drop } = await freshDatabase('migrated')
  onTestFinished(drop)
  await createTables(url, prefix)
  return url
}

async function createTables(url: string, prefix = ''): Promise<void> {
  await query(url, TABLES.map((table) => `create table ${prefix}${table} ${COLUMNS};`).join(''))
}

async function migrate(url: string): Promise<void> {
  expect(await command(['migrate', '--store', url])).toMatchObject({ code: 0 })
}

async function ownServer(...args: Parameters<typeof startPostgres>): Promise<string> {
  const server = await startPostgres(...args)
  onTestFinished(server.stop)
  return server.url
}

/** The application connects with the role of the permissions reference. */
async function oneServer(): Promise<Running> {
  const direct = await plainDatabase()
  const username = `app_${randomBytes(6).toString('hex')}`
  const [, role = ''] = /```sql\n(.*?)```/s.exec(readFileSync('docs/reference/permissions.md', 'utf8')) ?? []
  await query(
    direct,
    `revoke execute on all functions in schema holdfast from public;
    ${role.replaceAll('shop_app', username)}
    alter role ${username} password 'secret';
    grant select, insert, update on all tables in schema public to ${username}`,
  )
  onTestFinished(async () => void (await query(direct, `drop owned by ${username}; drop role ${username}`)))
  const url = Object.assign(new URL(direct), { username, password: 'secret' }).href
  return { layout: { kind: 'one store', url }, readFrom: [direct] }
}

async function behindPgbouncer(): Promise<Running> {
  const direct = await plainDatabase()
  const proxy = await pgbouncerServer('transaction')
  if ('missing' in proxy) throw new Error(proxy.missing)
  const url = proxy.url + new URL(direct).pathname
  await coldBurst(url)
  return { layout: { kind: 'one store', url }, readFrom: [direct] }
}

/** Starts twice as many instances as the pooler has server connections, and sends each one's first transaction. */
async function coldBurst(url: string): Promise<void> {
  const instances = range(0, 12).map(() => connect('kysely', url))
  onTestFinished(async () => void (await Promise.all(instances.map(({ close }) => close()))))
  await query(url, 'create table burst (id text)')
  // Logging in takes long enough to spread the instances out.
  await Promise.all(instances.map(({ pool }) => pool.query('select')))
  await Promise.all(
    instances.map(({ hf }) => {
      const ids = createIdGenerator(hf, { permutation: feistel({ key: 7n }), counter: { name: 'burst' } })
      return hf.transaction(async (tx) =>
        run(tx, 'insert into burst values ($1)', [String(await ids.next())]),
      )
    }),
  )
  const [saved] = await query(url, 'select count(*)::int as rows, count(distinct id)::int as ids from burst')
  expect(saved).toEqual({ rows: instances.length, ids: instances.length })
}

/** The standby replays nothing until all effects are there, so every read that reaches it is stale. */
async function behindPgpool(): Promise<Running> {
  const { url, primaryUrl, pauseReplay, catchUp, stop } = await startPgpool()
  onTestFinished(stop)
  await createTables(primaryUrl)
  await migrate(primaryUrl)
  await pauseReplay()
  return {
    layout: { kind: 'one store', url },
    readFrom: [primaryUrl],
    during: (requests) => requests().finally(catchUp),
  }
}

const OLD_ROWS = 30_000

/** Follows the recipe for moving a store, but omits its `analyze`. Autovacuum would soon make up for that. */
async function restoredStore(): Promise<Running> {
  const bin = debianPostgres() // its server has the same version as its pg_dump
  const url = await ownServer({ autovacuum: 'off' }, bin)
  await query(url, 'create database original')
  const original = Object.assign(new URL(url), { pathname: '/original' }).href
  await createTables(original)
  await migrate(original)

  const hf = open('pg', original)
  const old = hf.saga('old', (s) => s.transaction('write', () => {}))
  await hf.once({ scope: 'test', idempotencyKey: 'old' }, (tx) => old.start(tx, undefined))
  await hf.worker([old]).drain()
  await hf.close()
  const grown = { work: ['id', 'incarnation'], work_call: ['incarnation'], idempotency_record: ['id'] }
  for (const [table, keys] of Object.entries(grown)) await multiply(original, table, keys)

  expect(await command(['store', 'seal', '--store', original])).toMatchObject({ code: 0 })
  const input = execFileSync(join(bin, 'pg_dump'), [original], { maxBuffer: 1e9 })
  execFileSync(join(bin, 'psql'), ['--set', 'ON_ERROR_STOP=1', url], { input })
  expect(await command(['store', 'unseal', '--store', url])).toMatchObject({ code: 0 })
  await query(url, 'select pg_stat_reset()')

  /** `status` and `doctor` come afterwards, because they may read whole tables. */
  async function during(requests: () => Promise<void>): Promise<void> {
    await requests()
    expect(await query(url, "select from pg_stats where schemaname = 'holdfast'"), 'statistics').toEqual([])
    const scanned = `select relname from pg_stat_user_tables as t
      where relname in (${Object.keys(grown).map((table) => `'holdfast_${table}'`)})
        and seq_tup_read + (select sum(idx_tup_read) from pg_stat_user_indexes where relid = t.relid) > ${OLD_ROWS}`
    expect(await query(url, scanned), 'tables whose old rows were read').toEqual([])
  }
  return { layout: { kind: 'one store', url }, readFrom: [url], during }
}

/** Copies the one row of a table `OLD_ROWS` times, with other keys. */
async function multiply(url: string, name: string, keys: readonly string[]): Promise<void> {
  const table = `holdfast.holdfast_${name}`
  const columns = await query<{ name: string; type: string }>(
    url,
    `select attname as name, atttypid::regtype as type from pg_attribute
    where attrelid = '${table}'::regclass and attnum > 0 and attgenerated = ''`,
  )
  const values = columns.map(({ name, type }) => (keys.includes(name) ? `n::${type}` : `"${name}"`))
  const copies = await query(
    url,
    `insert into ${table} (${columns.map(({ name }) => `"${name}"`)})
    select ${values} from ${table}, generate_series(-${OLD_ROWS}, -1) as n
    returning 1`,
  )
  expect(copies, table).toHaveLength(OLD_ROWS)
}

async function twoServers(): Promise<Running> {
  const [even, odd] = await Promise.all([ownServer(), ownServer()])
  for (const url of [even, odd]) await createTables(url).then(() => migrate(url))
  return { layout: { kind: 'two servers', even, odd }, stores: ['even', 'odd'], readFrom: [even, odd] }
}

/** Both shards and the bank are schemas of one database, so each two-phase commit needs two connections of one pool. */
async function onePool(): Promise<Running> {
  const url = await plainDatabase()
  for (const schema of ['even', 'odd']) await open('pg', url, { schema }).migrate()
  const bank = { url, schema: 'holdfast' }
  return { layout: { kind: 'one pool', url }, stores: ['even', 'odd'], readFrom: [url], bank }
}

/** The cluster has only one database, so each run has its own schemas and table names. */
async function distributedTables() {
  const url = CITUS_URL as string
  const schema = `t${randomBytes(4).toString('hex')}`
  const prefix = `${schema}_`
  const [first, ...others] = TABLES.map((table) => prefix + table)
  await createTables(url, prefix)
  onTestFinished(async () => void (await query(url, `drop table ${first}, ${others}`)))
  await query(
    url,
    `select create_distributed_table('${first}', 'customer', shard_count => 4, colocate_with => 'none')`,
  )
  for (const table of others)
    await query(url, `select create_distributed_table('${table}', 'customer', colocate_with => '${first}')`)
  return { url, schema, prefix, readFrom: [url] }
}

async function onCoordinator(): Promise<Running> {
  const { url, schema, ...rest } = await distributedTables()
  return { layout: { kind: 'one store', url, schema }, ...rest }
}

async function onWorkers(): Promise<Running> {
  const { url, schema, ...rest } = await distributedTables()
  const stores = range(1, 5).map((number) => `${schema}_${number}`)
  return { layout: { kind: 'Citus workers', url, schema }, stores, ...rest }
}
