import { createRequire } from 'node:module'
import type { Store } from 'holdfast/legacy'
import { type SqliteDatabaseLike, sqlite } from 'holdfast/legacy'

/** Opens a store with `node:sqlite` if it is available, and with `libsql` otherwise. */
export function openStore(path: string): Store {
  process.emitWarning = () => {} // hides the warning that node:sqlite is experimental
  const builtin = process.getBuiltinModule?.('node:sqlite' as never) as
    | { DatabaseSync: new (path: string) => SqliteDatabaseLike }
    | undefined
  const Database: new (path: string) => SqliteDatabaseLike =
    builtin?.DatabaseSync ?? createRequire(import.meta.url)('libsql')
  return sqlite({ open: () => new Database(path) })
}
