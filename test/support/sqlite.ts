import { createRequire } from 'node:module'
import { resolve } from 'node:path'
import { DatabaseSync } from 'node:sqlite'
import LibSql from 'libsql'
import type { SqliteDatabaseLike } from '../../src/store/sqlite/sqlite-client.ts'

export type SqliteDriver = 'libsql' | 'better-sqlite3' | 'node:sqlite'

const openers = new Map<SqliteDriver, (path: string) => SqliteDatabaseLike>([
  ['libsql', (path) => new LibSql(path) as SqliteDatabaseLike],
  ['node:sqlite', (path) => new DatabaseSync(path)],
])

// .ci/run installs better-sqlite3 separately, because its installation may need a compiler.
const drivers = process.env.HOLDFAST_TEST_DRIVERS
if (drivers) {
  const Better = createRequire(resolve(drivers, 'package.json'))('better-sqlite3')
  openers.set('better-sqlite3', (path) => new Better(path) as SqliteDatabaseLike)
}

/** The drivers that are installed: `describe.each(sqliteDrivers)('%s', (driver) => …)`. */
export const sqliteDrivers: readonly SqliteDriver[] = [...openers.keys()]

/**
 * The default is the driver that `sqlite:FILE` and the CLI choose once all of these are loaded, because two SQLite
 * libraries in one process must not open the same file.
 */
const defaultDriver: SqliteDriver = 'node:sqlite'

/** Opens (and creates) a database file. The caller closes the handle. */
export function openSqlite(path: string, driver = defaultDriver): SqliteDatabaseLike {
  const open = openers.get(driver)
  if (open === undefined) throw new Error(`${driver} is not installed`)
  return open(path)
}
