/** Detects the SQLite driver of a race file. This process must open the database with the same driver. */
import { createRequire, isBuiltin } from 'node:module'
import { fileURLToPath } from 'node:url'
import { HoldfastError } from '../../core/errors.ts'

import type { SqliteDatabaseLike } from '../../store/sqlite/sqlite-client.ts'

/** The drivers that are intercepted. */
export const DRIVERS = ['better-sqlite3', 'libsql', 'node:sqlite'] as const
export type DriverName = (typeof DRIVERS)[number]
type DatabaseClass = (new (path: string) => SqliteDatabaseLike) & { readonly prototype: object }

/** Loads the driver's database class, resolved from the race file `module`. */
export function loadSqliteClass(name: DriverName, module: string): DatabaseClass {
  const loaded = createRequire(fileURLToPath(module))(name)
  return loaded.DatabaseSync ?? loaded
}

/**
 * Chooses the driver that the race file has loaded. If none is loaded, chooses the installed driver.
 *
 * Mixing drivers is unsafe. POSIX file locks belong to the process, so two SQLite libraries in one process do
 * not see each other's locks.
 *
 * @throws CONFIG_INVALID unless exactly one driver is found
 */
export function driverOf(race: string, module: string): DriverName {
  const found = DRIVERS.filter((name) => isInstalled(name, module))
  const used = found.filter((name) => isLoaded(name, module))
  const [driver, ...others] = used.length > 0 ? used : found
  if (driver === undefined) {
    throw new HoldfastError('CONFIG_INVALID', {
      subject: `race "${race}"`,
      problems: [
        'no SQLite driver was found: install better-sqlite3 or libsql, or use Node 22.13 or later, which includes node:sqlite',
      ],
    })
  }
  if (others.length > 0) {
    throw new HoldfastError('CONFIG_INVALID', {
      subject: `race "${race}"`,
      problems: [
        `store is a path, and several SQLite drivers are available (${[driver, ...others].join(', ')}): pass a handle from the driver that the tasks use, such as new Database(path)`,
      ],
    })
  }
  return driver
}

/** Returns the drivers that this process has loaded, resolved from the race file `module`. */
export function loadedDrivers(module: string): DriverName[] {
  return DRIVERS.filter((name) => isInstalled(name, module) && isLoaded(name, module))
}

function isInstalled(name: DriverName, module: string): boolean {
  if (name.startsWith('node:')) return isBuiltin(name)
  try {
    createRequire(fileURLToPath(module)).resolve(name)
    return true
  } catch {
    return false
  }
}

/** An undocumented list of the loaded built-in modules. Node has no public API for this. */
const { moduleLoadList } = process as NodeJS.Process & { readonly moduleLoadList: readonly string[] }

function isLoaded(name: DriverName, module: string): boolean {
  if (name.startsWith('node:')) return moduleLoadList.includes(`NativeModule ${name.slice('node:'.length)}`)
  const require = createRequire(fileURLToPath(module))
  return require.cache[require.resolve(name)] !== undefined
}
