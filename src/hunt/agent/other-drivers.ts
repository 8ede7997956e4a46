/** Recognizes database drivers whose statements are not recorded. A hunt that missed statements must not pass. */
import { type Any, wrap } from './agent.ts'

const REMOTE =
  /\/node_modules\/(postgres|mysql2?|mariadb|mongodb|tedious|oracledb|@neondatabase\/serverless)\//
const NATIVE = [
  [/node_modules\/.*(sqlite|libsql)/, 'SQLite'],
  [/query_engine/, "Prisma's query engine"],
] as const

/** `files`: the stack of a write to a socket. */
export function remoteDriverIn(files: readonly string[]): string | undefined {
  const name = REMOTE.exec(files.join('\n'))?.[1]
  return name && `the package ${name}`
}

/** Returns a function that names a loaded native driver. Its calls are not visible, so any request may have used it. */
export function watchNativeDrivers(): () => string | undefined {
  let loaded: string | undefined
  wrap(process, 'dlopen', (open, _, args) => {
    loaded ??= NATIVE.find(([pattern]) => pattern.test(args[1]))?.[1]
    return open(...args)
  })
  return () =>
    loaded ?? ((process as Any).moduleLoadList.includes('NativeModule sqlite') ? 'SQLite' : undefined)
}
