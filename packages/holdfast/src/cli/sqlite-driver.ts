import type { SqliteDatabaseLike } from '../store/sqlite/sqlite-client.ts'
import { CliError } from './cli-error.ts'
import { EXIT } from './command.ts'

type Open = (path: string) => SqliteDatabaseLike

/**
 * Loads `node:sqlite` (Node 22.13 and later), or else `libsql`. A process must use only one SQLite library.
 * POSIX file locks belong to the process, so closing the file in one library would release the other's locks.
 * @throws CliError with the name of the package to install
 */
export async function loadSqlite(): Promise<Open> {
  const builtin = quietly(() => process.getBuiltinModule?.('node:sqlite' as never)) as
    | { readonly DatabaseSync: new (path: string) => SqliteDatabaseLike }
    | undefined
  if (builtin !== undefined) return (path) => new builtin.DatabaseSync(path)
  try {
    const name = 'libsql'
    const { default: Database } = (await import(name)) as {
      default: new (path: string) => SqliteDatabaseLike
    }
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
