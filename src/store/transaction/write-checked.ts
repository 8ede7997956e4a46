import { sql } from '../sql/sql.ts'
import type { Transaction } from '../store.ts'
import { JoinedScope } from './joined-scope.ts'
import type { Scope } from './scope.ts'
import { execute, type Steps } from './steps.ts'

/**
 * Runs a write and then checks its result. If `check` throws, the write never commits, even if the caller
 * catches the error.
 *
 * - An asynchronous transaction rolls back completely. A savepoint would cost two round trips, and could also
 *   undo the writes of concurrent calls.
 * - A synchronous transaction uses a savepoint, because Holdfast cannot prevent its COMMIT.
 */
export function* writeChecked<Written, T>(
  tx: Transaction,
  write: Steps<Written>,
  check: (written: Written) => Steps<T>,
): Steps<T> {
  if (!(tx instanceof JoinedScope && tx.isSync)) {
    const written = yield* write
    try {
      return yield* check(written)
    } catch (error) {
      ;(tx as Transaction & Pick<Scope, 'doom'>).doom(error)
      throw error
    }
  }
  yield* execute(tx, sql`savepoint holdfast_checked`)
  try {
    const result = yield* check(yield* write)
    yield* execute(tx, sql`release holdfast_checked`)
    return result
  } catch (error) {
    try {
      yield* execute(tx, sql`rollback to holdfast_checked`)
      yield* execute(tx, sql`release holdfast_checked`)
    } catch {
      // SQLite has already rolled back the whole transaction. The original error, thrown below, explains why.
    }
    throw error
  }
}
