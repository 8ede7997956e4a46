import { randomBytes } from 'node:crypto'
import pg from 'pg'
import { inject } from 'vitest'
import { ReusableDatabase } from './database/reusable-database.ts'
import { type Contents, databaseUrl, templateOf } from './database/sources.ts'
import { afterEachFile } from './each-file/cleanups.ts'

export { inTransaction } from './database/in-transaction.ts'

export interface FreshDatabase extends AsyncDisposable {
  readonly url: string
  /**
   * Drops the database in the background, which also closes its connections and rolls back its prepared
   * transactions. If the drop fails, the test file fails in its `afterAll` hook.
   */
  drop(): Promise<void>
}

export interface FreshPool extends FreshDatabase {
  readonly pool: pg.Pool
}

/**
 * Returns a database that only this test uses. Call `drop`, or declare it with `await using`.
 *
 * Requesting tables as `contents` is much faster than migrating an empty database. In `npm test`, such a
 * database is emptied instead of dropped, and serves a later test.
 */
export async function freshDatabase(contents: Contents = 'empty'): Promise<FreshDatabase> {
  const isReused = contents !== 'empty' && inject('reusesDatabases') === true
  const url = emptied[contents].pop() ?? (await createDatabase(contents, isReused))
  const reusable = isReused ? (ReusableDatabase.at(url) ?? (await ReusableDatabase.adopt(url))) : undefined
  let isDropped = false
  const drop = async () => {
    if (isDropped) return
    isDropped = true
    if (await reusable?.reset()) return void emptied[contents].push(url)
    const dropped = dropDatabase(new URL(url).pathname.slice(1))
    dropped.catch(() => {}) // the cleanup below reports the error
    drops.push(dropped)
  }
  return { url, drop, [Symbol.asyncDispose]: drop }
}

async function createDatabase(contents: Contents, isReused: boolean): Promise<string> {
  const sources = inject('databaseSources')
  // The end of the run drops the databases that have its prefix.
  const name = (isReused ? sources.prefix : 't_') + randomBytes(6).toString('hex')
  await adminQuery(
    `create database ${name} template ${await templateOf(sources, contents)}${sources.strategy}`,
  )
  return databaseUrl(sources.url, name)
}

/** The URLs of the databases that wait for their next test. */
const emptied: Record<Contents, string[]> = { empty: [], migrated: [], 'all tables': [] }
const drops: Promise<void>[] = []
/** The admin pool, opened on first use. It has two connections, so that a create and a drop can overlap. */
let server: pg.Pool | undefined

afterEachFile(async () => {
  await Promise.all(drops.splice(0))
  await server?.end()
  server = undefined
})

function adminQuery<Row extends pg.QueryResultRow>(
  text: string,
  values: unknown[] = [],
): Promise<pg.QueryResult<Row>> {
  server ??= new pg.Pool({ connectionString: inject('postgresUrl'), max: 2 })
  return server.query<Row>(text, values)
}

async function dropDatabase(name: string): Promise<void> {
  const { rows } = await adminQuery<{ gid: string }>(
    'select gid from pg_prepared_xacts where database = $1',
    [name],
  )
  if (rows.length > 0) {
    // A prepared transaction can only be rolled back from its own database.
    const inside = new pg.Client({ connectionString: databaseUrl(inject('postgresUrl'), name) })
    await inside.connect()
    for (const { gid } of rows) await inside.query(`rollback prepared ${inside.escapeLiteral(gid)}`)
    await inside.end()
  }
  await adminQuery(`drop database if exists ${name} with (force)`)
}

/** Creates a database and a pool for it. `drop` ends the pool first. */
export async function freshPool(options: pg.PoolConfig = {}, contents?: Contents): Promise<FreshPool> {
  const database = await freshDatabase(contents)
  const pool = new pg.Pool({ ...options, connectionString: database.url })
  pool.on('error', () => {}) // tests break idle connections on purpose
  let dropped: Promise<void> | undefined
  const drop = () => {
    dropped ??= pool.end().then(database.drop)
    return dropped
  }
  return { url: database.url, pool, drop, [Symbol.asyncDispose]: drop }
}
