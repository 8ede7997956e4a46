import { randomBytes } from 'node:crypto'
import pg from 'pg'
import { afterAll, inject } from 'vitest'
import type { Contents } from './database-sources.ts'

export { inTransaction } from './in-transaction.ts'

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
 * Creates a database with a random name on the test server. Call `drop`, or declare it with `await using`.
 *
 * Creating a database takes longer than most tests, so each call also prepares a spare for the next call.
 * Requesting 'all tables' is faster than migrating an empty database.
 */
export async function freshDatabase(contents: Contents = 'empty'): Promise<FreshDatabase> {
  const made = spares.get(contents) ?? createDatabase(contents)
  const spare = createDatabase(contents)
  spare.catch(() => {}) // the next call awaits the spare and throws the error
  spares.set(contents, spare)
  const name = await made
  const url = new URL(inject('postgresUrl'))
  url.pathname = `/${name}`
  const drop = async () => {
    const dropped = dropDatabase(name)
    dropped.catch(() => {}) // `afterAll` reports the error
    drops.push(dropped)
  }
  return { url: url.href, drop, [Symbol.asyncDispose]: drop }
}

const spares = new Map<Contents, Promise<string>>()
const drops: Promise<void>[] = []
/** The admin pool, opened on first use. It has two connections, so that a create and a drop can overlap. */
let server: pg.Pool | undefined

// Child processes of tests may also import this file, and they cannot register Vitest hooks.
if ('__vitest_worker__' in globalThis) {
  afterAll(async () => {
    for (const spare of spares.values()) drops.push(spare.then(dropDatabase, () => {}))
    await Promise.all(drops)
    await server?.end()
  })
}

async function createDatabase(contents: Contents): Promise<string> {
  const name = `t_${randomBytes(6).toString('hex')}`
  await adminQuery(`create database ${name} ${inject('databaseSources')[contents]}`)
  return name
}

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
    const url = new URL(inject('postgresUrl'))
    url.pathname = `/${name}`
    const inside = new pg.Client({ connectionString: url.href })
    await inside.connect()
    for (const { gid } of rows) await inside.query(`rollback prepared ${inside.escapeLiteral(gid)}`)
    await inside.end()
  }
  await adminQuery(`drop database if exists ${name} with (force)`)
}

/** Creates a database and a pool for it. `drop` ends the pool first. */
export async function freshPool(options: pg.PoolConfig = {}): Promise<FreshPool> {
  const database = await freshDatabase()
  const pool = new pg.Pool({ ...options, connectionString: database.url })
  pool.on('error', () => {}) // tests break idle connections on purpose
  let dropped: Promise<void> | undefined
  const drop = () => {
    dropped ??= pool.end().then(database.drop)
    return dropped
  }
  return { url: database.url, pool, drop, [Symbol.asyncDispose]: drop }
}
