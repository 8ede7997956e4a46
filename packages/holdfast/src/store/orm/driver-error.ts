import type { Foreign } from './watch.ts'

const MAX_DEPTH = 6

/** The codes and names with which postgres.js, Prisma, TypeORM and Sequelize report a lost connection. */
const LOST =
  /^(?:CONNECTION_(?:CLOSED|ENDED|DESTROYED)|P10(?:01|17)|ConnectionClosed|DatabaseNotReachable|QueryRunnerAlreadyReleasedError|SequelizeConnection\w*Error)$/

/**
 * Finds the error of the database inside a library's wrappers, in the shape that `pg` or an SQLite driver
 * would have thrown. Returns any other error unchanged.
 */
export function driverErrorOf(error: unknown): unknown {
  let inner: Foreign = error
  let isLost = false
  for (let depth = 0; Object(inner) === inner && depth < MAX_DEPTH; depth++) {
    if (inner.outcome !== undefined) return error
    if (inner instanceof Error && ((inner as Foreign).severity || /^SQLITE_/.test((inner as Foreign).code)))
      return inner
    // Prisma keeps only the code and the message. P2034 is its code for a conflict.
    const code = inner.originalCode ?? inner.meta?.code ?? (inner.code === 'P2034' ? '40001' : undefined)
    if (typeof code === 'string' && /^(?:SQLITE_|[\dA-Z]{5}$)/.test(code)) {
      const message = inner.originalMessage ?? inner.meta?.message ?? inner.message
      return Object.assign(new Error(message, { cause: error }), { code, severity: 'ERROR' })
    }
    isLost ||= [inner.code, inner.kind, inner.name].some((word) => LOST.test(word))
    // TypeORM and Sequelize wrap an error of the socket like an error of the statement.
    isLost ||= (inner.driverError ?? inner.original)?.syscall !== undefined
    inner = inner.meta?.driverAdapterError ?? inner.driverError ?? inner.original ?? inner.cause
  }
  return isLost ? new Error('Connection terminated', { cause: error }) : error
}
