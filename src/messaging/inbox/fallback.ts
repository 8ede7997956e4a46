/**
 * Lets a handler discard its writes and still finish its message, as `sagaHandler` does if a command is declined.
 *
 * The handler throws an error that carries a *fallback*. Its whole transaction rolls back, because a savepoint
 * would not discard the changes that an ORM has yet to flush. The message is then handled in a new transaction,
 * with the fallback in place of the handler. After a crash in between, the message is simply delivered again.
 */
import { failpoint } from '../../core/diagnostics/failpoint.ts'
import { mustNotRunAgain } from '../../core/errors/errors.ts'
import { DEPTH_MAX, isError } from '../../core/errors/thrown.ts'
import type { Transaction } from '../../store/store.ts'

export type Fallback = (tx: Transaction) => Promise<void>

const FALLBACK = Symbol.for('holdfast.fallback')

export function withFallback(error: Error, fallback: Fallback): Error {
  return Object.defineProperty(error, FALLBACK, { value: fallback })
}

/**
 * Runs the transaction of one message. If its error has a fallback, runs a second transaction with the
 * fallback instead of the handler.
 */
export async function runOrFallBack<T>(transaction: (fallback?: Fallback) => Promise<T>): Promise<T> {
  try {
    return await transaction()
  } catch (error) {
    const fallback = fallbackOf(error)
    if (fallback === undefined) throw error
    await failpoint('participant.refused')
    return transaction(fallback)
  }
}

/**
 * Returns the fallback of an error or of one of its causes, because the application or its library may have
 * wrapped the error.
 */
function fallbackOf(thrown: unknown): Fallback | undefined {
  for (let error = thrown, depth = 0; isError(error) && depth < DEPTH_MAX; error = error.cause, depth++) {
    // Do not run a fallback after such an error, because some of the handler's writes may have committed.
    if (mustNotRunAgain(error as unknown)) return undefined
    if (FALLBACK in error) return error[FALLBACK] as Fallback
  }
  return undefined
}
