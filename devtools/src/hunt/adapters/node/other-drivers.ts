/** Detects drivers of other databases. Their SQL is not recorded, so the hunt must not pass. */
import { type Any, wrap } from './adapter.ts'

const REMOTE = /\/node_modules\/(mysql2?|mariadb|mongodb|tedious|oracledb|@neondatabase\/serverless)\//
const NATIVE = [
  [/node_modules\/.*(sqlite|libsql)/, 'SQLite'],
  [/query_engine/, "Prisma's query engine"],
] as const

/** Returns the name of an unsupported database driver if it appears in the `files` of a stack trace. */
export function remoteDriverIn(files: readonly string[]): string | undefined {
  const name = REMOTE.exec(files.join('\n'))?.[1]
  return name && `the package ${name}`
}

/**
 * Watches for native database drivers such as SQLite. The returned function names the loaded driver, if any.
 * Calls to native code cannot be observed, so a loaded driver counts as used.
 */
export function watchNativeDrivers(): () => string | undefined {
  let loaded: string | undefined
  wrap(process, 'dlopen', (open, _, args) => {
    loaded ??= NATIVE.find(([pattern]) => pattern.test(args[1]))?.[1]
    return open(...args)
  })
  return () =>
    loaded ?? ((process as Any).moduleLoadList.includes('NativeModule sqlite') ? 'SQLite' : undefined)
}
