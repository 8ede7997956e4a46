/** Makes a worker's `pg` clients connect to its clone of the race's database. Refuses other databases. */

import { createRequire } from 'node:module'
import { fileURLToPath } from 'node:url'
import { HoldfastError } from '../../core/errors.ts'
import { redirectToDatabase } from '../pg-control-connection.ts'

// biome-ignore lint/suspicious/noExplicitAny: the arguments of driver methods are passed on unchanged
type Any = any

interface PgAddress {
  readonly host: string
  readonly port: number
  readonly database: string
}

export interface PgRedirect {
  readonly from: PgAddress
  /** The name of the clone, on the same server. */
  readonly to: string
}

/** The Client class of `pg`. A client's host, port and database can be read before it connects. */
export interface PgClientClass {
  new (options: object): { readonly host: string; readonly port: number; readonly database: string }
  readonly prototype: object
}

export function pgAddressOf(Client: PgClientClass, options: object): PgAddress {
  const { host, port, database } = new Client(options)
  return { host, port: Number(port), database }
}

const redirected = new WeakSet<object>()
let cloneError: HoldfastError<'RACE_CLONE_FAILED'> | undefined

/** Returns the error of the first refused connection, if any. */
export function refusedConnection(): HoldfastError<'RACE_CLONE_FAILED'> | undefined {
  return cloneError
}

/**
 * Patches the `pg` package that the race file imports, so that it connects to the clone. Call this before
 * loading the race file, whose URL is `module`.
 */
export function redirectPgOf(module: string, redirect: PgRedirect): void {
  let driver: { readonly Client: PgClientClass }
  try {
    driver = createRequire(fileURLToPath(module))('pg')
  } catch {
    return // The race file does not depend on pg directly. Its pool's driver is patched after loading.
  }
  redirectPg(driver.Client, redirect)
}

/** Patches the class for the life of the process. Queries fail on clients that connected before the patch. */
export function redirectPg({ prototype }: PgClientClass, { from, to }: PgRedirect): void {
  const client = prototype as Any
  if (redirected.has(client)) return
  redirected.add(client)
  const { connect, query } = client
  const refuse = (error: HoldfastError<'RACE_CLONE_FAILED'>, callback: Any): unknown => {
    cloneError ??= error
    if (typeof callback !== 'function') return Promise.reject(error)
    process.nextTick(callback, error)
    return undefined
  }
  client.connect = function connectToClone(this: Any, callback?: Any) {
    const { host, port, database } = this
    if (database === from.database && host === from.host && Number(port) === from.port)
      redirectToDatabase(this, to)
    if (this.database !== to) {
      const target = `${host}:${port}/${database}`
      return refuse(
        new HoldfastError('RACE_CLONE_FAILED', {
          reason: `a connection to ${target} was refused: workers can use only the race's database (${from.host}:${from.port}/${from.database}), because other databases are not cloned`,
        }),
        callback,
      )
    }
    return connect.call(this, callback)
  }
  client.query = function queryOfClone(this: Any, ...args: Any[]) {
    if (this.database === to) return query.apply(this, args)
    const last = args.at(-1)
    return refuse(
      new HoldfastError('RACE_CLONE_FAILED', {
        reason: `cannot redirect a connection to ${from.database} to the worker's clone: another copy of pg opened it while the race file was loading. Connect in setup instead`,
      }),
      typeof last === 'function' ? last : args[0]?.callback,
    )
  }
}
