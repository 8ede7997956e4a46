import { isError } from '../../core/errors/thrown.ts'
import { isFromServer } from '../engine/server-refusal.ts'

/** The members in which libraries keep the error of their driver, or parts of it. */
interface Wrapped {
  readonly name?: string
  readonly message?: string
  readonly code?: string
  readonly syscall?: string
  readonly outcome?: string
  readonly cause?: Wrapped
  /** TypeORM */
  readonly driverError?: Wrapped
  /** Sequelize */
  readonly original?: Wrapped
  /** Prisma uses this field and the following ones. */
  readonly kind?: string
  readonly originalCode?: string
  readonly originalMessage?: string
  readonly severity?: string
  readonly meta?: Wrapped & { readonly driverAdapterError?: Wrapped }
}

const MAX_DEPTH = 6

/** The codes and names with which postgres.js, Prisma and Sequelize report a lost connection. */
const LOST =
  /^(?:CONNECTION_(?:CLOSED|ENDED|DESTROYED)|CANCEL_UNANSWERED|P10(?:01|17)|ConnectionClosed|DatabaseNotReachable|sql_connection|DRIVER\.NOT_CONNECTED|SequelizeConnection\w*Error)$/
/**
 * TypeORM has no error code for a lost connection, so match its message. The error's name is unreliable,
 * because bundlers rename classes.
 */
const LOST_IN_TYPEORM = /^Query runner already released/

/**
 * Finds the error of the database inside a library's wrappers, in the shape that `pg` or an SQLite driver
 * would have thrown. Returns any other error unchanged.
 */
export function driverErrorOf(error: unknown): unknown {
  let inner = error as Wrapped | undefined
  let isLost = false
  for (let depth = 0; inner !== undefined && Object(inner) === inner && depth < MAX_DEPTH; depth++) {
    if (inner.outcome !== undefined) return error
    if ((isFromServer(inner) || /^SQLITE_/.test(String(inner.code))) && isError(inner)) return inner
    // Prisma keeps the code and the message, and the severity unless it knows the code. P2034 is its code for a conflict.
    const code = inner.originalCode ?? inner.meta?.code ?? (inner.code === 'P2034' ? '40001' : undefined)
    if (typeof code === 'string' && /^(?:SQLITE_|[\dA-Z]{5}$)/.test(code)) {
      const message = inner.originalMessage ?? inner.meta?.message ?? inner.message
      return Object.assign(new Error(message, { cause: error }), {
        code,
        severity: inner.severity ?? 'ERROR',
      })
    }
    isLost ||= [inner.code, inner.kind, inner.name].some((word) => LOST.test(String(word)))
    isLost ||= LOST_IN_TYPEORM.test(String(inner.message))
    // TypeORM and Sequelize wrap an error of the socket like an error of the statement.
    isLost ||= (inner.driverError ?? inner.original)?.syscall !== undefined
    inner = inner.meta?.driverAdapterError ?? inner.driverError ?? inner.original ?? inner.cause
  }
  return isLost ? new Error('Connection terminated', { cause: error }) : error
}
