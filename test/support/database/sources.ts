/**
 * Template databases. Migrating a database takes ten times as long as copying one, so each template is
 * migrated once per test run, by the first test that needs it.
 */
import { randomBytes } from 'node:crypto'
import pg from 'pg'
import { migrations } from '../../../src/migrations/index.ts'
import { migrate } from '../../../src/store/migrations/migration-runner.ts'
import { DEFAULT_SCHEMA } from '../../../src/store/migrations/private-schema.ts'
import { postgres } from '../store-engines.ts'

/**
 * The initial contents of a test database. 'migrated' is the result of `hf.migrate()`. 'all tables' has the
 * same tables in the search path.
 */
export type Contents = 'empty' | 'migrated' | 'all tables'

export interface DatabaseSources {
  /** The superuser URL of the server. */
  readonly url: string
  /** Starts the name of each template and each reusable database of this run. */
  readonly prefix: string
  /** The options of CREATE DATABASE that make it copy files. */
  readonly strategy: string
}

/** Prepares a test run on the server at `url`. `remove` drops the databases that have the run's prefix. */
export async function prepareDatabaseSources(
  url: string,
): Promise<{ sources: DatabaseSources; remove(): Promise<void> }> {
  const prefix = `t_${randomBytes(3).toString('hex')}_`
  const { rows } = await connected(url, (server) =>
    server.query(`select current_setting('server_version_num')::int >= 150000 as has_strategy`),
  )
  // Since PostgreSQL 15, the default strategy copies every page through the WAL. Older versions copy files.
  const strategy = rows[0]?.has_strategy ? ' strategy file_copy' : ''
  const remove = () =>
    connected(url, async (server) => {
      const made = await server.query('select datname from pg_database where starts_with(datname, $1)', [
        prefix,
      ])
      for (const { datname } of made.rows) await server.query(`drop database ${datname} with (force)`)
    })
  return { sources: { url, prefix, strategy }, remove }
}

const ready = new Set<string>()

/** Returns the name of the template with `contents`, and creates it if no worker has done so yet. */
export async function templateOf(
  { url, prefix, strategy }: DatabaseSources,
  contents: Contents,
): Promise<string> {
  if (contents === 'empty') return 'template0'
  const schema = contents === 'migrated' ? DEFAULT_SCHEMA : 'public'
  const name = prefix + schema
  if (ready.has(name)) return name
  await connected(url, async (server) => {
    await server.query('select pg_advisory_lock(hashtext($1))', [name])
    if ((await server.query('select from pg_database where datname = $1', [name])).rowCount === 1) return
    await server.query(`create database ${name}_new template template0${strategy}`)
    const pool = new pg.Pool({ connectionString: databaseUrl(url, `${name}_new`) })
    try {
      await migrate(postgres(pool, { schema }), migrations)
    } finally {
      await pool.end()
    }
    // PostgreSQL cannot copy a database that has open connections.
    await server.query(`alter database ${name}_new allow_connections false`)
    await server.query(`alter database ${name}_new rename to ${name}`)
  })
  ready.add(name)
  return name
}

/** Returns the URL of another database on the same server. */
export function databaseUrl(serverUrl: string, name: string): string {
  const url = new URL(serverUrl)
  url.pathname = `/${name}`
  return url.href
}

async function connected<T>(url: string, use: (server: pg.Client) => Promise<T>): Promise<T> {
  const server = new pg.Client({ connectionString: url })
  await server.connect()
  try {
    return await use(server)
  } finally {
    await server.end()
  }
}
