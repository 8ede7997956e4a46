import { sqliteDriver } from '../api/drivers/sqlite-library.ts'
import type { SqliteDatabaseLike } from '../store/sqlite/sqlite-client.ts'
import { CliError } from './cli-error.ts'
import { EXIT } from './command.ts'

type Open = (path: string) => SqliteDatabaseLike

/**
 * Loads the same SQLite library as `holdfast('sqlite:FILE')`.
 * @throws CliError with the name of the package to install
 */
export function loadSqlite(): Open {
  try {
    const Database = quietly(sqliteDriver)
    return (path) => new Database(path)
  } catch (cause) {
    throw new CliError(
      'DRIVER_MISSING',
      EXIT.unreachable,
      'no SQLite driver can be loaded: run "npm install libsql", or use Node 22.13 or later, which includes SQLite',
      { cause },
    )
  }
}

/** Suppresses Node's warning that `node:sqlite` is experimental. Users of the command cannot act on it. */
function quietly<T>(load: () => T): T {
  const { emitWarning } = process
  process.emitWarning = () => {}
  try {
    return load()
  } finally {
    process.emitWarning = emitWarning
  }
}
