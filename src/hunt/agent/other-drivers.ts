/**
 * Detects database drivers whose statements are not recorded. A hunt that missed statements must not pass.
 */
import { type Any, wrap } from './agent.ts'

const REMOTE =
  /\/node_modules\/(postgres|mysql2?|mariadb|mongodb|tedious|oracledb|@neondatabase\/serverless)\//
const NATIVE = [
  [/node_modules\/.*(sqlite|libsql)/, 'SQLite'],
  [/query_engine/, "Prisma's query engine"],
] as const

/** Returns the name of the driver that used a socket, given the `files` in the stack trace of that call. */
export function remoteDriverIn(files: readonly string[]): string | undefined {
  const name = REMOTE.exec(files.join('\n'))?.[1]
  return name && `the package ${name}`
}

/**
 * Returns a function that reports which native driver is loaded, if any. The agent cannot see calls to native
 * code, so any request may have used that driver.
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
