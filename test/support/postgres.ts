import { randomBytes } from 'node:crypto'
import pg from 'pg'
import { inject } from 'vitest'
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
 * Creates a database with a random name on the test server. Call `drop`, or declare it with `await using`.
 *
 * Requesting tables as `contents` is much faster than migrating an empty database.
 */
export async function freshDatabase(contents: Contents = 'empty'): Promise<FreshDatabase> {
  const sources = inject('databaseSources')
  const name = `t_${randomBytes(6).toString('hex')}`
  await adminQuery(
    `create database ${name} template ${await templateOf(sources, contents)}${sources.strategy}`,
  )
  const drop = async () => {
    const dropped = dropDatabase(name)
    dropped.catch(() => {}) // the cleanup below reports the error
    drops.push(dropped)
  }
  return { url: databaseUrl(sources.url, name), drop, [Symbol.asyncDispose]: drop }
}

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
