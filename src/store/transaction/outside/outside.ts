import { runWithValues } from '../../../core/diagnostics/async-variable.ts'
import { aroundLog, type Log } from '../../../core/diagnostics/log.ts'
import { checkArguments, isFunction } from '../../../core/validation/arguments.ts'
import type { Store } from '../../store.ts'
import { callbackScopes, runAsCallbackOf } from '../enclosing-scope.ts'
import { enclosingLibraryTransactions } from '../guards/library-transaction.ts'

/**
 * Runs `work` at once, outside the transaction's callback, the attempt, the saga's code and the locks that have led to
 * this call, and returns its result. Its writes commit by themselves, so they survive a rollback, are repeated by a
 * retry or a replay, and are not fenced. The values of your own AsyncLocalStorage stay as they are.
 *
 * Use it for a write that is meant to be separate, such as an audit row, and for the tasks of a queue or a rate limiter
 * that several requests share. If the callbacks that wait for it have filled a pool of `pg`, it gets an extra
 * connection. Do not write rows that `tx` has locked, because the two would wait for each other until the timeout.
 *
 * SQLite and PGlite have a single writer, so a write in `work` waits until the callback has ended. It throws
 * CONFIG_INVALID if the callback awaits it, or if its driver is synchronous.
 *
 * @example
 * ```ts
 * await hf.transaction(async (tx) => {
 *   await outside(() => sendReceipt.start(hf, order)) // even if the transaction rolls back
 *   await reserve(tx, order)
 * })
 * ```
 */
export function outside<T>(work: () => PromiseLike<T>): Promise<T>
export function outside<T>(work: () => T): T
export function outside(work: () => unknown): unknown {
  checkArguments('outside', isFunction('the work', work))
  return leaveCallers(false, () => {
    const result = work()
    // Many libraries send a query only when it is awaited, which must happen here, and not in the caller's context.
    return typeof Object(result).then === 'function' ? (async () => await result)() : result
  })
}

/** The application's logger may write to the database, wherever Holdfast calls it. */
export function loggingOutside(log: Log): Log {
  return aroundLog(log, (write) => leaveCallers(true, write))
}

/** Logs the refusal of a guard, because its caller may swallow the error. */
export function logRefusal({ log }: Store, message: string, error: Error): void {
  // If the logger's own write was refused, so would be the next.
  if (!callbackScopes()?.left?.isLogger) log.error(message, { error })
}

function leaveCallers<T>(isLogger: boolean, work: () => T): T {
  const callers = callbackScopes()
  const scopes = [...(callers?.left?.scopes ?? []), ...(callers ?? [])].filter((scope) => !scope.hasEnded)
  const holdsConnection = scopes.length > 0 || enclosingLibraryTransactions().length > 0
  const left = { scopes, holdsConnection, isLogger: isLogger || callers?.left?.isLogger === true }
  return runWithValues([], () => runAsCallbackOf(Object.assign([], { left }), work))
}
