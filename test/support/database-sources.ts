import { randomBytes } from 'node:crypto'
import pg from 'pg'
import { allTables, migrate } from '../../packages/holdfast/src/admin/tables/index.ts'
import { postgres } from './store-engines.ts'

/** The initial contents of a test database. 'all tables' is the result of `migrate(store, allTables)`. */
export type Contents = 'empty' | 'all tables'

/** The CREATE DATABASE options that produce each kind of contents. */
export type DatabaseSources = Readonly<Record<Contents, string>>

/** Creates a template database with all tables on the test server at `url`. */
export async function prepareDatabaseSources(
  url: string,
): Promise<{ sources: DatabaseSources; remove(): Promise<void> }> {
  const server = new pg.Client({ connectionString: url })
  await server.connect()
  const template = `template_${randomBytes(6).toString('hex')}`
  await server.query(`create database ${template} template template0`)
  const templateUrl = new URL(url)
  templateUrl.pathname = `/${template}`
  const pool = new pg.Pool({ connectionString: templateUrl.href })
  try {
    await migrate(postgres(pool), allTables)
  } finally {
    await pool.end()
  }
  // PostgreSQL cannot copy a database that has open connections.
  await server.query(`alter database ${template} allow_connections false`)
  const { rows } = await server.query<{ has_strategy: boolean }>(
    `select current_setting('server_version_num')::int >= 150000 as has_strategy`,
  )
  // Since PostgreSQL 15, the default strategy copies every page through the WAL. Older versions copy files.
  const strategy = rows[0]?.has_strategy ? ' strategy file_copy' : ''
  return {
    sources: {
      empty: `template template0${strategy}`,
      'all tables': `template ${template}${strategy}`,
    },
    async remove() {
      await server.query(`drop database if exists ${template}`)
      await server.end()
    },
  }
}
