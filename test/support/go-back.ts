import pg from 'pg'
import { openSqlite } from './sqlite.ts'

/** Puts the kept state back. Everything that was committed since then is gone. */
export type GoBack = () => Promise<void>

/**
 * Keeps the present state of a store, so that a test can let the store go back in time while processes use it.
 *
 * - PostgreSQL: as after a failover to a lagging standby or a restore. Both calls end all connections.
 * - SQLite: one transaction replaces all rows, so no connection breaks. A failover behind a proxy looks like this.
 */
export function keepState(url: string): Promise<GoBack> {
  return url.startsWith('sqlite:') ? keepFile(url.slice('sqlite:'.length)) : keepDatabase(new URL(url))
}

async function keepFile(path: string): Promise<GoBack> {
  const kept = `${path}.kept-${Date.now()}`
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
    target.exec('begin immediate')
    for (const { name } of tables) {
      target.exec(`delete from main."${name}"`)
      // `table_info` leaves out generated columns, which cannot be inserted.
      const stored = target.prepare(`pragma main.table_info("${name}")`).all() as { name: string }[]
      const columns = stored.map((column) => `"${column.name}"`).join(', ')
      target.exec(`insert into main."${name}" (${columns}) select ${columns} from kept."${name}"`)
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
      await client.query('select pg_terminate_backend(pid, 10000) from pg_stat_activity where datname = $1', [
        from,
      ])
      try {
        await client.query(`create database ${to} template ${from}`)
        break
      } catch (error) {
        // A connection that was being opened. No new ones are allowed.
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
