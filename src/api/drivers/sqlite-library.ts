/**
 * Chooses the library with which `sqlite:FILE` and the command line open their files.
 *
 * POSIX file locks belong to the process, so two SQLite libraries in one process cannot see each other's locks. If both
 * open the same file, they overwrite each other's commits. Holdfast therefore uses the library that the
 * application has loaded. What is merely installed says nothing, because the application may use `node:sqlite` anyway.
 * Several libraries may well open different files. If they do share one, store/sqlite/open-files.ts stops the commits.
 */
import { createRequire } from 'node:module'
import { join } from 'node:path'
import { types } from 'node:util'
import type { SqliteDatabaseLike } from '../../store/sqlite/sqlite-client.ts'

type SqliteDriver = new (path: string) => SqliteDatabaseLike

const BUILTIN = 'node:sqlite'
/** Matches the folder of a library, in the path of one of its code files. */
const LIBRARY_FOLDER = /^.*[\\/]node_modules[\\/](?:libsql|better-sqlite3|sqlite3)(?=[\\/].*(?<!\.json)$)/
const CHOICE = 'holdfast.sqliteLibrary'

/** Returns the driver of this process. The first call chooses it. */
export function sqliteDriver(): SqliteDriver {
  // Other copies of Holdfast see this value too, and so do the threads that start later.
  const threads = process.getBuiltinModule('node:worker_threads')
  const library = (threads.getEnvironmentData(CHOICE) as string | undefined) ?? chooseLibrary()
  const driver = loadLibrary(library)
  threads.setEnvironmentData(CHOICE, library)
  return driver
}

function chooseLibrary(): string {
  const [only, ...others] = loadedLibraries()
  return only !== undefined && others.length === 0 && isUsable(only) ? only : BUILTIN
}

/** The interface of `sqlite3` does not fit, and better-sqlite3 only loads its binary for the first connection. */
function isUsable(library: string): boolean {
  try {
    ;new (loadLibrary(library))(':memory:').close()
    return true
  } catch {
    return false
  }
}

function loadLibrary(library: string): SqliteDriver {
  if (library === BUILTIN) return process.getBuiltinModule(BUILTIN).DatabaseSync
  return createRequire(join(process.cwd(), 'package.json'))(library)
}

/** Returns `node:sqlite` and the folders of the others. Each copy of a package is a library of its own. */
function loadedLibraries(): string[] {
  // Only this undocumented list shows whether `node:sqlite` is loaded. Bun and Deno leave it empty, and Jest,
  // whose cache is a proxy, provides an outdated copy.
  const { moduleLoadList } = process as { moduleLoadList?: readonly string[] }
  if (!moduleLoadList?.length) return []
  const { cache = {} } = createRequire(join(process.cwd(), 'package.json'))
  if (types.isProxy(cache)) return []
  const folders = new Set(Object.keys(cache).flatMap((file) => LIBRARY_FOLDER.exec(file) ?? []))
  return moduleLoadList.includes('NativeModule sqlite') ? [...folders, BUILTIN] : [...folders]
}
