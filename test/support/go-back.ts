import pg from 'pg'
import { openSqlite } from './sqlite.ts'
import { until } from './wait.ts'

/** Restores the snapshot. All commits since the snapshot are lost. */
export type GoBack = () => Promise<void>

/**
 * Takes a snapshot of a store. Returns a function that restores it, even while processes use the store.
 *
 * - PostgreSQL: taking and restoring the snapshot both close all connections, as a failover does.
 * - SQLite: one transaction replaces all rows and connections stay open, as in a failover behind a proxy.
 */
export function keepState(url: string): Promise<GoBack> {
  return url.startsWith('sqlite:') ? keepFile(url.slice('sqlite:'.length)) : keepDatabase(new URL(url))
}

/** Calls `keepState` for a store that `freshStore` returned. */
export function keepStore({ at }: { readonly at: string }): Promise<GoBack> {
  return keepState(at.startsWith('postgres') ? at : `sqlite:${at}`)
}

async function keepFile(path: string): Promise<GoBack> {
  const kept = `${path}.kept-${process.hrtime.bigint()}`
  const source = openSqlite(path)
  source.exec(`vacuum into '${kept}'`)
  source.close()
  return async () => {
    const target = openSqlite(path)
    target.exec('pragma busy_timeout = 10000')
    target.exec(`attach '${kept}' as kept`)
    const tables = target.prepare("select name from main.sqlite_master where type = 'table'").all() as {
      name: string
    }[]
    // Do not let SQLite wait for the lock. The wait would block the event loop, so a writer in this process
    // could not release the lock.
    target.exec('pragma busy_timeout = 0')
    await until(() => {
      target.exec('begin immediate')
      return true
    })
    for (const { name } of tables) {
      target.exec(`delete from main."${name}"`)
      // `table_info` omits generated columns, which cannot be inserted.
      const columns = target.prepare(`pragma main.table_info("${name}")`).all() as { name: string }[]
      const list = columns.map((column) => `"${column.name}"`).join(', ')
      target.exec(`insert into main."${name}" (${list}) select ${list} from kept."${name}"`)
    }
    target.exec('commit')
    target.close()
  }
}

async function keepDatabase(url: URL): Promise<GoBack> {
  const name = url.pathname.slice(1)
  const kept = `${name}_kept`
  const server = new URL(url)
  server.pathname = '/postgres'
  await copyDatabase(server.href, name, kept)
  return async () => {
    await copyDatabase(server.href, kept, name)
    await withClient(server.href, (client) => client.query(`drop database ${kept} with (force)`))
  }
}

async function copyDatabase(server: string, from: string, to: string): Promise<void> {
  await withClient(server, async (client) => {
    await client.query(`drop database if exists ${to} with (force)`)
    await client.query(`alter database ${from} allow_connections false`)
    for (;;) {
      await client.query('select pg_terminate_backend(pid) from pg_stat_activity where datname = $1', [from])
      try {
        await client.query(`create database ${to} template ${from}`)
        break
      } catch (error) {
        // SQLSTATE 55006 (object in use) means that a client was still connecting or ending. A retry will succeed,
        // because the database now refuses new connections.
        if ((error as { code?: string }).code !== '55006') throw error
      }
    }
    await client.query(`alter database ${from} allow_connections true`)
  })
}

async function withClient(url: string, work: (client: pg.Client) => Promise<unknown>): Promise<void> {
  const client = new pg.Client({ connectionString: url })
  await client.connect()
  try {
    await work(client)
  } finally {
    await client.end()
  }
}
