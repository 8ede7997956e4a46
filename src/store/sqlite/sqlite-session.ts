import { HoldfastError } from '../../core/errors/errors.ts'
import { linkSignals } from '../../core/time/abort.ts'
import { after } from '../../core/time/timer.ts'
import type { BorrowedClient } from '../engine/borrowed-client.ts'
import { expiryOf } from '../engine/deadline.ts'
import type { BeginOptions, RowLockRequest, Session, Statement, StatementResult } from '../engine/engine.ts'
import { ownCallback } from '../engine/own-callback.ts'
import { isFull, refusesWrites } from '../engine/server-refusal.ts'
import type { Row } from '../store.ts'
import { enclosingScopes } from '../transaction/enclosing-scope.ts'
import { borrowSqliteClient } from './sqlite-borrowed-client.ts'
import { inTransaction } from './sqlite-client.ts'
import type { SqliteConnection } from './sqlite-connection.ts'
import { isBusy, translateSqliteError } from './sqlite-errors.ts'
import { toLockStatement } from './sqlite-lock.ts'
import type { SqlitePool } from './sqlite-pool.ts'

interface HeldConnection {
  readonly connection: SqliteConnection
  release(broken: boolean): void
}

/**
 * One transaction. This class sends BEGIN, COMMIT and ROLLBACK to SQLite.
 * For PostgreSQL, see `postgres-begin.ts` and `postgres-session.ts`.
 *
 * BEGIN is delayed until the first statement, so the file is not locked earlier than necessary. This also
 * lets `lockRows` apply `nowait` to the write lock, if it is the first statement.
 * - `#beginWrite` waits for the write lock and retries BEGIN IMMEDIATE.
 * - `#beginRead` sends a plain BEGIN for a read-only transaction.
 * Both first wait for `ownCallback`.
 *
 * The drivers are synchronous, so other code can run only during an `await`. That code may release the
 * session, so the methods check `#released` again after they have waited.
 */
export class SqliteSession implements Session {
  readonly #pool: SqlitePool
  readonly #options: BeginOptions
  #open: HeldConnection | undefined
  #opening: Promise<void> | undefined
  /** The number of statements that are waiting for BEGIN. A later statement must not overtake them. */
  #waitingForBegin = 0
  #released = false
  refusal: HoldfastError | undefined
  /** Set after a rollback. Later statements throw this error, because they would otherwise autocommit. */
  #ended: HoldfastError<'TRANSACTION_STATE'> | HoldfastError<'TRANSACTION_ABORTED'> | undefined

  constructor(pool: SqlitePool, options: BeginOptions) {
    this.#pool = pool
    this.#options = options
  }

  async run(statement: Statement): Promise<StatementResult> {
    if (this.#open === undefined || this.#waitingForBegin > 0) await this.#ready(undefined)
    return this.#runOpen(statement)
  }

  async lockRows(request: RowLockRequest): Promise<Row[]> {
    const statement = toLockStatement(request)
    if (this.#options.readOnly)
      throw new HoldfastError('UNSUPPORTED', { reason: 'a read-only transaction cannot lock rows' })
    const { wait, table } = request
    const waitTimeoutMs = wait === 'nowait' ? 0 : typeof wait === 'object' ? wait.waitTimeoutMs : undefined
    try {
      await this.#ready(waitTimeoutMs)
    } catch (error) {
      if ((error as { code?: string }).code !== 'STORE_BUSY' || waitTimeoutMs === undefined) throw error
      throw waitTimeoutMs === 0
        ? new HoldfastError('ROW_LOCKED', { subject: `the SQLite file of "${table}"` }, { cause: error })
        : new HoldfastError(
            'LOCK_TIMEOUT',
            { subject: `the SQLite file of "${table}"`, waitTimeoutMs },
            { cause: error },
          )
    }
    return this.#runOpen(statement).rows
  }

  lend(borrowed: BorrowedClient): object {
    if (this.#open === undefined) throw endedError()
    return borrowSqliteClient(this.#open.connection.db, borrowed, (error) => this.#noteRefusal(error))
  }

  #noteRefusal(error: unknown): void {
    const translated = translateSqliteError(error)
    if (refusesWrites(translated) && !this.#options.readOnly) this.refusal ??= translated
  }

  commit(): void | Promise<void> {
    if (this.#open === undefined) return
    if (this.#ended !== undefined) throw this.#ended
    const { connection } = this.#open
    if (!this.#options.readOnly) this.#pool.assertCanCommit()
    try {
      connection.control('commit')
    } catch (error) {
      return this.#handleCommitError(connection, error)
    }
  }

  /** Handles a failed COMMIT: retries if the file was busy, and throws otherwise. */
  async #handleCommitError(connection: SqliteConnection, error: unknown): Promise<void> {
    const { clock } = this.#pool.options
    const stillOpen = inTransaction(connection.db)
    // Outside WAL mode, a reader can block COMMIT. SQLite allows a retry in that case.
    if (stillOpen && isBusy(error) && !this.#options.deadline.fired) {
      await clock.sleep(1 + clock.random() * 5)
      if (this.#released) throw endedError()
      return this.commit()
    }
    if (stillOpen) connection.exec('rollback')
    if (stillOpen || isFull(error)) throw translateSqliteError(error)
    throw new HoldfastError(
      'STORE_UNAVAILABLE',
      { reason: 'SQLite reported an error during COMMIT' },
      { outcome: 'unknown', cause: error },
    )
  }

  async rollback(): Promise<void> {
    this.#ended ??= endedError()
    // SQLite itself rolls back on some errors (disk full, I/O).
    if (this.#open !== undefined && inTransaction(this.#open.connection.db))
      this.#open.connection.exec('rollback')
  }

  cancel(): void {
    // Nothing to cancel: statements are synchronous, and a statement that waits for BEGIN checks `#released`.
  }

  release(broken: boolean): void {
    this.#released = true
    this.#open?.release(broken)
    this.#open = undefined
  }

  /**
   * Runs a statement in the open transaction. Detects errors after which SQLite rolls back automatically,
   * such as a full disk or a conflict in `insert or rollback`.
   */
  #runOpen(statement: Statement): StatementResult {
    if (this.#open === undefined) throw endedError()
    if (this.#ended !== undefined) throw this.#ended
    const { connection } = this.#open
    try {
      return connection.run(statement)
    } catch (error) {
      this.#noteRefusal(error)
      if (!inTransaction(connection.db))
        this.#ended = new HoldfastError('TRANSACTION_ABORTED', undefined, { cause: error })
      throw error
    }
  }

  /** Waits until the transaction has begun. Concurrent callers share one BEGIN and continue in call order. */
  async #ready(waitTimeoutMs: number | undefined): Promise<void> {
    if (this.#released) throw endedError()
    if (this.#open !== undefined && this.#waitingForBegin === 0) return
    // Without the log, reads would be outdated, and the callback should not act on them.
    this.#pool.assertWalExists()
    this.#opening ??= this.#options.readOnly
      ? this.#beginRead(waitTimeoutMs)
      : this.#beginWrite(waitTimeoutMs)
    this.#waitingForBegin += 1
    try {
      await this.#opening
    } catch (error) {
      // BEGIN failed, so let the next statement retry it.
      this.#opening = undefined
      throw error
    } finally {
      this.#waitingForBegin -= 1
    }
  }

  #hold(open: HeldConnection): void {
    if (this.#released) open.release(false)
    else this.#open = open
  }

  /** In WAL mode, a reader sees one snapshot. Readers and the writer do not block each other. */
  async #beginRead(waitTimeoutMs: number | undefined): Promise<void> {
    const pool = this.#pool
    if (await pool.inMemory()) return this.#beginWrite(waitTimeoutMs)
    const leave = pool.readers.tryEnter() ?? (await pool.readers.enter(this.#options.deadline))
    try {
      // Do not yield to the event loop if this read is made from a callback that holds the write lock,
      // because other code could then block on that lock (see own-callback.ts).
      if (!enclosingScopes().some(({ writeLock }) => writeLock?.isHeld)) await ownCallback()
      const connection = await pool.takeReader()
      connection.exec('begin')
      this.#hold({
        connection,
        release: (broken) => {
          pool.releaseReader(connection, broken)
          leave()
        },
      })
    } catch (error) {
      leave()
      throw translateSqliteError(error)
    }
  }

  /**
   * BEGIN IMMEDIATE acquires the write lock up front, so no later statement fails with SQLITE_BUSY_SNAPSHOT.
   *
   * `waitTimeoutMs` limits the total wait for the lock. By default, the transaction's deadline limits the
   * wait for writers in this process, and `busyTimeoutMs` limits the wait for other processes.
   */
  async #beginWrite(waitTimeoutMs: number | undefined): Promise<void> {
    const pool = this.#pool
    const { clock, busyTimeoutMs } = pool.options
    const startMs = clock.monotonic()
    const leave = pool.writers.tryEnter() ?? (await this.#queue(waitTimeoutMs))
    const deadline = waitTimeoutMs === undefined ? clock.monotonic() + busyTimeoutMs : startMs + waitTimeoutMs
    try {
      const connection = pool.openWriter ?? (await pool.writer())
      await ownCallback()
      for (let tries = 1; !this.#released; tries++) {
        try {
          connection.control('begin immediate')
          break
        } catch (error) {
          if (!isBusy(error)) throw translateSqliteError(error)
          if (clock.monotonic() >= deadline) {
            throw new HoldfastError(
              'STORE_BUSY',
              { heldBy: 'another process', waitTimeoutMs: waitTimeoutMs ?? busyTimeoutMs },
              { cause: error },
            )
          }
          // Retry after a short, random delay, to find a gap between the other process's transactions.
          await clock.sleep(0.5 + clock.random() * Math.min(2 ** tries, 8), this.#options.deadline.signal)
        }
      }
      if (this.#options.readOnly) connection.exec('pragma query_only = on')
      if (!this.#released) this.#options.writeLock.take()
      this.#hold(this.#writing(connection, leave))
    } catch (error) {
      leave()
      throw error
    }
  }

  #writing(connection: SqliteConnection, leave: () => void): HeldConnection {
    return {
      connection,
      release: (broken) => {
        try {
          if (this.#options.readOnly) connection.exec('pragma query_only = off')
          this.#pool.releaseWriter(connection, broken)
        } finally {
          leave()
        }
      },
    }
  }

  async #queue(waitTimeoutMs: number | undefined): Promise<() => void> {
    const { clock } = this.#pool.options
    const { writers } = this.#pool
    const { urgent, deadline } = this.#options
    if (waitTimeoutMs === undefined) return writers.enter(deadline, { urgent })
    const busy = new HoldfastError('STORE_BUSY', { heldBy: 'another transaction', waitTimeoutMs })
    if (waitTimeoutMs === 0) throw busy
    const waiting = linkSignals(deadline.signal)
    const alarm = after(clock, waitTimeoutMs, () => waiting.abort(busy))
    try {
      return await writers.enter(expiryOf(waiting.signal), { urgent })
    } finally {
      alarm.cancel()
      waiting.unlink()
    }
  }
}

function endedError(): HoldfastError<'TRANSACTION_STATE'> {
  return new HoldfastError('TRANSACTION_STATE', {
    reason: 'the transaction ended before the statement could run',
  })
}
