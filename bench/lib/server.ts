import { createServer } from 'node:net'
import { TemporaryPostgres } from 'holdfast-devtools/internal/postgres'
import pg from 'pg'
import { replacementIfOlderThan } from '../../test/support/packages/postgres-release.ts'

export interface Server {
  readonly url: string
  /** The server's version and origin. */
  readonly description: string
  stop(): Promise<void>
}

/** Starts PostgreSQL with default durability (fsync, synchronous_commit and full_page_writes on). */
export async function startServer(): Promise<Server> {
  const given = process.env.HOLDFAST_BENCH_POSTGRES_URL
  if (!given) return startOwnServer()
  const pool = openPool(given, 1)
  const { rows } = await pool.query('show server_version').finally(() => pool.end())
  const description = `PostgreSQL ${rows[0].server_version} at HOLDFAST_BENCH_POSTGRES_URL`
  return { url: given, description, stop: async () => {} }
}

export function startOwnServer(settings: Readonly<Record<string, string>> = {}): Promise<Server> {
  const durable = { fsync: 'on', full_page_writes: 'on' }
  return TemporaryPostgres.start({
    // The benchmarks that count pages call `pg_stat_force_next_flush`, which is new in PostgreSQL 15.
    binaries: replacementIfOlderThan(15),
    settings: { ...durable, max_connections: '200', max_prepared_transactions: '100', ...settings },
  })
}

/** Opens a pool that ignores connection errors, so that dropping its database does not crash the process. */
export function openPool(url: string, max: number, { pipeline = false, options = '' } = {}): pg.Pool {
  const pool = new pg.Pool({ connectionString: url, max, options, ...(pipeline && { pipeline }) })
  pool.on('error', () => {})
  pool.on('connect', (client) => client.on('error', () => {}))
  return pool
}

let databases = 0

/** Creates a database, runs `work` on it, and drops the database. */
export async function withDatabase<T>(serverUrl: string, work: (url: string) => Promise<T>): Promise<T> {
  const name = `bench_${process.pid}_${++databases}`
  const admin = new pg.Client({ connectionString: serverUrl })
  await admin.connect()
  try {
    await admin.query(`create database ${name}`)
    const url = new URL(serverUrl)
    url.pathname = `/${name}`
    try {
      return await work(url.href)
    } finally {
      await untilUnused(admin, name)
      await rollBackPrepared(url.href)
      await admin.query(`drop database ${name} with (force)`)
      await admin.query('checkpoint')
    }
  } finally {
    await admin.end()
  }
}

/** `pool.end()` resolves before all sockets have closed. A forced drop would raise errors on open sockets. */
async function untilUnused(admin: pg.Client, database: string): Promise<void> {
  for (let tries = 0; tries < 100; tries++) {
    const { rows } = await admin.query('select count(*)::int as n from pg_stat_activity where datname = $1', [
      database,
    ])
    if (rows[0].n === 0) return
    await new Promise((resolve) => setTimeout(resolve, 20))
  }
}

/** A killed process can leave prepared transactions, which prevent dropping their database. */
async function rollBackPrepared(url: string): Promise<void> {
  const pool = openPool(url, 1)
  const { rows } = await pool.query('select gid from pg_prepared_xacts where database = current_database()')
  for (const { gid } of rows) await pool.query(`rollback prepared ${pg.escapeLiteral(gid)}`)
  await pool.end()
}

export async function freePort(): Promise<number> {
  return new Promise((resolve) => {
    const server = createServer().listen(0, '127.0.0.1', () => {
      const { port } = server.address() as { port: number }
      server.close(() => resolve(port))
    })
  })
}
