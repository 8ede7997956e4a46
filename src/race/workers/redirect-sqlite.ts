/** Redirects a worker's SQLite handles from the race's database file to its copy, and refuses other files. */

import { realpathSync } from 'node:fs'
import Module, { createRequire, syncBuiltinESMExports } from 'node:module'
import { resolve } from 'node:path'
import { fileURLToPath } from 'node:url'
import { HoldfastError, isHoldfastError } from '../../core/errors.ts'
import type { SqliteDatabaseLike } from '../../store/sqlite/sqlite-client.ts'
import type { DriverName } from '../sqlite/detect-driver.ts'
import { fileOf } from '../sqlite/handle.ts'

// biome-ignore lint/suspicious/noExplicitAny: the arguments of driver classes are passed on unchanged
type Any = any

export interface SqliteRedirect {
  readonly from: string
  readonly to: string
  /** The drivers that the race file loads. */
  readonly drivers: readonly DriverName[]
}

let installed: SqliteRedirect | undefined

/** Returns the redirect that `redirectSqlite` installed in this thread, if any. */
export function currentSqliteRedirect(): SqliteRedirect | undefined {
  return installed
}

/**
 * Patches the drivers for the life of this thread. Call this before any driver is loaded. `refused` receives
 * the error if the application tries to open another file.
 */
export function redirectSqlite(
  redirect: SqliteRedirect,
  module: string,
  refused: (error: HoldfastError<'RACE_CLONE_FAILED'>) => void,
): void {
  installed = redirect
  const redirected = (Database: Any): Any => redirectClass(redirect, Database, refused)
  const require = createRequire(fileURLToPath(module))
  for (const name of redirect.drivers) {
    if (name === 'node:sqlite') {
      const loaded = require(name)
      loaded.DatabaseSync = redirected(loaded.DatabaseSync)
      syncBuiltinESMExports()
    } else {
      replaceExports(require.resolve(name), redirected, () => require(name))
    }
  }
}

/**
 * Replaces the exports of a CommonJS module while it loads. A later change would not affect `import`, because
 * Node takes a snapshot of the exports right after loading.
 */
function replaceExports(file: string, change: (exports: Any) => Any, load: () => void): void {
  const { _extensions: extensions } = Module as unknown as {
    readonly _extensions: Record<string, (module: Any, path: string) => void>
  }
  const run = extensions['.js'] as (module: Any, path: string) => void
  extensions['.js'] = (module, path) => {
    run(module, path)
    if (path === file) module.exports = change(module.exports)
  }
  try {
    load()
  } finally {
    extensions['.js'] = run
  }
}

function redirectClass(
  redirect: SqliteRedirect,
  Database: Any,
  refused: (error: HoldfastError<'RACE_CLONE_FAILED'>) => void,
): Any {
  const copy = (path: unknown): unknown => {
    const target = copyOf(path, redirect)
    if (isHoldfastError(target, 'RACE_CLONE_FAILED')) {
      refused(target)
      throw target
    }
    return target
  }
  const proxy: Any = new Proxy(Database, {
    construct: (target, [path, ...rest], self) => Reflect.construct(target, [copy(path), ...rest], self),
    // better-sqlite3 may be called without `new`.
    apply: (target, self, [path, ...rest]) => Reflect.apply(target, self, [copy(path), ...rest]),
    get: (target, name) => {
      const value = Reflect.get(target, name)
      return value === target ? proxy : value
    },
  })
  return proxy
}

function copyOf(given: unknown, { from, to }: SqliteRedirect): unknown {
  const text = given instanceof URL ? given.href : String(given ?? '')
  if (text === '' || text === ':memory:') return given
  const [, scheme = '', path = '', query = ''] = /^(file:(?:\/\/)?)?([^?]*)(.*)$/s.exec(text) ?? []
  if (samePath(path, from)) return `${scheme}${to}${query}`
  if (samePath(path, to)) return given
  return new HoldfastError('RACE_CLONE_FAILED', {
    reason: `${text} was not opened: workers can use only the race's database file (${from}), because other files are not copied`,
  })
}

function samePath(one: string, other: string): boolean {
  const real = (path: string): string => {
    try {
      return realpathSync(path)
    } catch {
      return resolve(path)
    }
  }
  return real(one) === real(other)
}

/**
 * Checks that the handle's database is private to this worker. It must be the worker's copy or in memory.
 * @throws RACE_CLONE_FAILED if the handle uses another file
 */
export function checkRedirected(handle: SqliteDatabaseLike, { from, to }: SqliteRedirect): void {
  const file = fileOf(handle)
  if (file === undefined || samePath(file, to)) return
  throw new HoldfastError('RACE_CLONE_FAILED', {
    reason: `a worker opened ${file} instead of its copy of ${from}: this SQLite driver cannot be redirected, so run without workers`,
  })
}
