/**
 * The application's callback may send COMMIT or ROLLBACK in a way that Holdfast cannot intercept. Holdfast would
 * then write its own records outside the transaction. To notice this, it creates something that disappears when the
 * transaction ends, and looks for it after the callback: a local setting on PostgreSQL, or a savepoint on SQLite.
 */
import type { StatementResult } from '../../store/engine/engine.ts'
import type { WatchedTransaction } from './reply-watch.ts'
import { READ_MARK } from './server-link.ts'

type Run = (text: string) => Promise<StatementResult>

/**
 * Checks whether the callback has ended the transaction. Uses the connection's replies if Holdfast watches
 * them, and otherwise the local setting. The statement is sent either way, so that this rejects if the
 * transaction has failed or its connection is lost.
 */
export async function hasEndedOnPostgres(
  run: Run,
  watched: WatchedTransaction | undefined,
): Promise<boolean> {
  const { rows } = await run(READ_MARK)
  return watched ? watched.end !== undefined : rows[0]?.mark !== 'open'
}

export const SET_SQLITE_MARKER = 'savepoint holdfast_mark'

/**
 * Checks whether the callback has ended the transaction. This works only once per transaction, because SQLite
 * can only look for a savepoint by releasing it.
 */
export async function hasEndedOnSqlite(run: Run): Promise<boolean> {
  try {
    await run('release holdfast_mark')
    return false
  } catch {
    // Without a transaction, SQLite would reject the library's ROLLBACK.
    await run('begin').catch(() => {})
    return true
  }
}
