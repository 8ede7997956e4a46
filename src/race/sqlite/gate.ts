/**
 * Intercepts a synchronous SQLite driver in a task's thread, so that the scheduler decides when each
 * statement runs.
 *
 * For each statement, the gate posts `ask` and blocks the thread until one of these signals arrives:
 * - GO: the gate runs the statement, posts `done`, keeps the result and blocks again. If the file was locked,
 *   the scheduler sends GO again after another transaction has ended.
 * - CONTINUE: the gate returns the result to the task, or throws the error.
 * - ABORT: the schedule is aborted. This statement and all later statements throw, except ROLLBACK.
 *
 * GO and CONTINUE are separate so that only one task runs JavaScript at a time. Statements run without a busy
 * timeout. Otherwise a task could wait inside SQLite for a lock whose holder the scheduler has paused.
 *
 * See docs/design/0015-race-on-sqlite.md.
 */

import { inTransaction, type SqliteDatabaseLike } from '../../store/sqlite/sqlite-client.ts'
import { serializeRaceError } from '../serialize-error.ts'
import { currentTask } from '../task.ts'
import { ABORT, CONTINUE, type FromSqliteThread, GO, isFileLocked, type TaskTreatment } from './protocol.ts'
import { withShiftedRowids } from './shift-rowids.ts'

// biome-ignore lint/suspicious/noExplicitAny: the arguments of driver methods are passed on unchanged
type Any = any

interface GateParts {
  post(message: FromSqliteThread): void
  /** Blocks the thread until the scheduler signals. */
  wait(): number
  /** Called before the first statement on each handle. Throws if the handle's file must not be used. */
  check?(db: SqliteDatabaseLike): void
}

const DEFERRED = /^\s*begin(\s+(deferred|transaction))*\s*;?\s*$/i
const TOUCHES_NOTHING = /^\s*(savepoint|pragma)\b/i
const SETS_TIMEOUT = /\bpragma\s+(\w+\.)?busy_timeout\s*[=(]/i

/** The maximum number of result rows that a report shows. */
const ROWS_SHOWN = 5

/**
 * Makes each statement of a task wait for the scheduler. Each thread has one instance. Statements outside the
 * task, for example during module loading, run immediately.
 */
export class StatementGate {
  readonly #parts: GateParts
  readonly #treatment: TaskTreatment
  /** Set while `inOneTransaction` runs. The task's first statement determines `db`. */
  #wrapper: { db: SqliteDatabaseLike | undefined } | undefined
  /** The SQL text and the handle of each statement that was prepared after the driver was patched. */
  readonly #prepared = new WeakMap<object, { readonly text: string; readonly db: SqliteDatabaseLike }>()
  /** The handles that had an open transaction after their last statement. */
  readonly #open = new Set<SqliteDatabaseLike>()
  /**
   * The handles that have read or written in their current transaction. SQLite does not let them wait for the
   * write lock, so they get SQLITE_BUSY immediately.
   */
  readonly #begun = new WeakSet<SqliteDatabaseLike>()
  /** The original `exec` of each driver, which runs the gate's own statements. */
  readonly #exec = new WeakMap<object, (this: SqliteDatabaseLike, text: string) => unknown>()
  readonly #patched = new WeakSet<object>()
  readonly #checked = new WeakSet<SqliteDatabaseLike>()
  /** The failed libsql statements, for `reset`. Each key is a callback that reruns one statement. */
  readonly #failed = new Map<() => unknown, SqliteDatabaseLike>()
  #bypassing = false
  #aborted = false
  #shiftsIds = false

  constructor(parts: GateParts, rewriter: TaskTreatment) {
    this.#parts = parts
    this.#treatment = rewriter
  }

  /**
   * Patches the driver's database and statement classes. A dummy statement provides the statement class.
   * Waiting for the task to call `prepare` would miss the driver's internal statements.
   */
  patch(handle: SqliteDatabaseLike): void {
    this.#patchDatabase(holderOf(handle, 'prepare'))
    this.#patchStatements(handle.prepare('select 1'))
  }

  #patchDatabase(database: Any): void {
    if (database === null || this.#patched.has(database)) return
    this.#patched.add(database)
    const { prepare, exec, close } = database
    this.#exec.set(database, exec)
    const gate = this
    database.prepare = function patchedPrepare(this: Any, text: string, ...rest: Any[]) {
      const instance = prepare.call(this, text, ...rest)
      gate.#patchStatements(instance)
      gate.#prepared.set(instance, { text, db: this })
      return instance
    }
    database.exec = function patchedExec(this: Any, text: string) {
      return gate.#intercept({ db: this, text, values: [], perform: () => exec.call(this, text) })
    }
    database.close = function patchedClose(this: Any, ...args: Any[]) {
      gate.#open.delete(this)
      return close.apply(this, args)
    }
  }

  #patchStatements(instance: Any): void {
    const statement = holderOf(instance, 'all')
    if (statement === null || this.#patched.has(statement)) return
    this.#patched.add(statement)
    const gate = this
    for (const name of ['run', 'get', 'all', 'iterate']) {
      const method = statement[name]
      if (typeof method !== 'function') continue
      statement[name] = function patched(this: Any, ...args: Any[]) {
        const known = gate.#prepared.get(this)
        // better-sqlite3 prepares BEGIN and COMMIT internally. Such statements have `database` and `source`.
        const db = known?.db ?? this.database
        if (db === undefined) return method.apply(this, args)
        const text = known?.text ?? this.source
        const perform = (): unknown => {
          try {
            return method.apply(this, args)
          } catch (error) {
            // Only libsql statements have the field `stmt`.
            if (this.stmt !== undefined) gate.#failed.set(() => method.apply(this, args), db)
            throw error
          }
        }
        return gate.#intercept({ db, text, values: args.flat(), perform })
      }
    }
  }

  /** Prepares the gate for a new schedule. */
  open(shiftsIds: boolean): void {
    this.#shiftsIds = shiftsIds
    this.#aborted = false
  }

  /** Runs the task in one transaction, which begins just before the task's first statement. */
  async inOneTransaction(body: () => unknown): Promise<unknown> {
    const wrapper: { db: SqliteDatabaseLike | undefined } = { db: undefined }
    this.#wrapper = wrapper
    try {
      const value = await body()
      if (wrapper.db !== undefined) this.#inject(wrapper.db, 'commit')
      return value
    } catch (error) {
      if (wrapper.db !== undefined && this.#isOpen(wrapper.db)) this.#inject(wrapper.db, 'rollback')
      throw error
    } finally {
      this.#wrapper = undefined
    }
  }

  /** Schedules an additional statement as if the task had sent it. */
  #inject(db: SqliteDatabaseLike, text: string): void {
    this.#intercept({ db, text, values: [], perform: () => this.#run(db, text) })
  }

  /** Applies the remedy that is being tried, and returns the call to run. */
  #applyRemedy(call: Call): Call {
    const { whole, immediate } = this.#treatment
    const wrapper = this.#wrapper
    if (whole !== undefined && wrapper !== undefined && wrapper.db === undefined) {
      wrapper.db = call.db
      this.#inject(call.db, whole)
    } else if (wrapper?.db !== undefined && wrapper.db !== call.db) {
      const error = new Error('statements on a second handle cannot be put into one transaction')
      this.#parts.post({ kind: 'uncontrolled', error: serializeRaceError(error) })
      throw error
    }
    if (!immediate || !DEFERRED.test(call.text)) return call
    const text = 'begin immediate'
    return { db: call.db, text, values: [], perform: () => this.#run(call.db, text) }
  }

  /**
   * Cleans up after a schedule by rolling back open transactions and resetting failed statements.
   *
   * In libsql, a failed statement keeps its read snapshot and makes later transactions fail. To reset the
   * statement, this method runs it again in read-only mode.
   */
  reset(): void {
    for (const [again, db] of this.#failed) {
      this.#run(db, 'pragma query_only = on')
      try {
        again()
      } catch {
        // A write is expected to fail under `query_only`.
      } finally {
        this.#run(db, 'pragma query_only = off')
      }
    }
    this.#failed.clear()
    for (const db of this.#open) {
      this.#run(db, 'rollback')
      this.#begun.delete(db)
    }
    this.#open.clear()
  }

  #intercept(given: Call): unknown {
    if (this.#parts.check !== undefined && !this.#checked.has(given.db)) {
      this.#checked.add(given.db)
      this.#parts.check(given.db)
    }
    if (this.#bypassing || currentTask.getStore() === undefined) return given.perform()
    const call = this.#applyRemedy(given)
    if (this.#aborted) return this.#runAfterAbort(call)
    const { post, wait } = this.#parts
    post({ kind: 'ask', text: call.text.trim(), values: call.values.map(cloneable) })
    let last: StatementAttempt | undefined
    for (;;) {
      const signal = wait()
      if (signal === GO) {
        last = this.#attempt(call)
        post({ kind: 'done', ...this.#describeResult(call, last) })
      } else if (signal === CONTINUE && last !== undefined) {
        if ('error' in last) throw last.error
        return last.value
      } else if (signal === ABORT) {
        this.#aborted = true
        return this.#runAfterAbort(call)
      }
    }
  }

  #runAfterAbort({ text, perform }: Call): unknown {
    if (/^\s*rollback\b/i.test(text)) return perform()
    throw new Error('the schedule was aborted')
  }

  /** Runs the statement without a busy timeout, because waiting inside the driver would block the thread. */
  #attempt(call: Call): StatementAttempt {
    const { db, text } = call
    this.#bypassing = true
    try {
      const timeoutMs = busyTimeoutMs(db)
      if (timeoutMs > 0) this.#run(db, 'pragma busy_timeout = 0')
      try {
        const value = this.#shiftsIds ? withShiftedRowids(db, text, call.perform) : call.perform()
        return { value, busy: false }
      } catch (error) {
        const commits = /^\s*(commit|end)\b/i.test(text)
        return { error, busy: timeoutMs > 0 && isFileLocked(error) && (commits || !this.#begun.has(db)) }
      } finally {
        if (timeoutMs > 0 && !SETS_TIMEOUT.test(text)) this.#run(db, `pragma busy_timeout = ${timeoutMs}`)
      }
    } finally {
      this.#bypassing = false
    }
  }

  /**
   * True if the handle has an open transaction. The check may run a statement, so it bypasses the scheduler.
   */
  #isOpen(db: SqliteDatabaseLike): boolean {
    const wasBypassing = this.#bypassing
    this.#bypassing = true
    try {
      return inTransaction(db)
    } finally {
      this.#bypassing = wasBypassing
    }
  }

  #run(db: SqliteDatabaseLike, text: string): void {
    this.#exec.get(holderOf(db, 'exec'))?.call(db, text)
  }

  /** Updates `#open` and `#begun` after a statement. Returns true if a transaction is open. */
  #trackTransaction({ db, text }: Call, attempt: StatementAttempt): boolean {
    const open = this.#isOpen(db)
    if (!open) {
      this.#open.delete(db)
      this.#begun.delete(db)
      return false
    }
    this.#open.add(db)
    if (!('error' in attempt) && !DEFERRED.test(text) && !TOUCHES_NOTHING.test(text)) this.#begun.add(db)
    return true
  }

  #describeResult(
    call: Call,
    attempt: StatementAttempt,
  ): Omit<Extract<FromSqliteThread, { kind: 'done' }>, 'kind'> {
    const open = this.#trackTransaction(call, attempt)
    const holds = this.#open.size > 0
    if ('error' in attempt)
      return {
        rows: [],
        rowCount: undefined,
        error: serializeRaceError(attempt.error),
        busy: attempt.busy,
        open,
        holds,
      }
    const { value } = attempt
    const changes = (value as { changes?: unknown } | undefined)?.changes
    const written = typeof changes === 'number' || typeof changes === 'bigint'
    const isSingleRow = value !== undefined && !written && !isIterator(value)
    let rows: unknown[] = isSingleRow ? [value] : []
    let rowCount = written ? Number(changes) : undefined
    if (Array.isArray(value)) {
      rows = value
      rowCount ??= value.length
    }
    return {
      rows: rows.slice(0, ROWS_SHOWN).map(withoutMetadata),
      rowCount,
      error: undefined,
      busy: false,
      open,
      holds,
    }
  }
}

interface Call {
  readonly db: SqliteDatabaseLike
  readonly text: string
  readonly values: readonly unknown[]
  perform(): unknown
}

type StatementAttempt =
  | { readonly value: unknown; readonly busy: false }
  | { readonly error: unknown; readonly busy: boolean }

function busyTimeoutMs(db: SqliteDatabaseLike): number {
  const [row] = db.prepare('pragma busy_timeout').all() as { timeout?: unknown }[]
  return Number(row?.timeout ?? 0)
}

/** Returns the object in the prototype chain that defines `method`. */
function holderOf(instance: object, method: string): Any {
  let at: Any = instance
  while (at !== null && !Object.hasOwn(at, method)) at = Object.getPrototypeOf(at)
  return at
}

function isIterator(value: unknown): boolean {
  return typeof (value as { next?: unknown } | null)?.next === 'function'
}

/** Removes `_metadata`, in which libsql reports the duration of the statement. */
function withoutMetadata(row: unknown): unknown {
  if (typeof row !== 'object' || row === null) return cloneable(row)
  const { _metadata, ...rest } = row as Record<string, unknown>
  return cloneable(rest)
}

/** Returns a copy that can be posted to another thread, or a string if the value cannot be cloned. */
function cloneable(value: unknown): unknown {
  try {
    return structuredClone(value)
  } catch {
    return String(value)
  }
}
