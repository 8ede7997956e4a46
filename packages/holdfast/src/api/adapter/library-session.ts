/**
 * A transaction that the application's library opens, as a session of the store. Retries, time limits, the
 * work journal and the inbox therefore work on it unchanged.
 *
 * Libraries take a callback, but a session has `commit` and `rollback`. So the library's callback stays open
 * until the store has decided: it resolves for COMMIT, and rejects for ROLLBACK. session-states.ts has the states and
 * their transitions.
 */

import { AsyncLocalStorage } from 'node:async_hooks'
import { HoldfastError, isHoldfastError, isRetriable } from '../../core/errors/errors.ts'
import { deferred } from '../../core/time/deferred.ts'
import { checkArguments } from '../../core/validation/arguments.ts'
import { addressIn } from '../../store/engine/address-in.ts'
import type {
  BeginOptions,
  Engine,
  RowLockRequest,
  SendToDriver,
  Session,
  Statement,
  StatementResult,
  Statements,
} from '../../store/engine/engine.ts'
import { markAsBranchEnd } from '../../store/orm/branch-end.ts'
import { owners } from '../../store/orm/call-in.ts'
import { driverErrorOf } from '../../store/orm/driver-error.ts'
import type { CommitGate } from '../../store/orm/gate.ts'
import { isNoTransaction } from '../../store/orm/link.ts'
import { unsupported } from '../../store/orm/members.ts'
import type { PgClientLike } from '../../store/postgres/postgres-client.ts'
import { translatePostgresError } from '../../store/postgres/postgres-errors.ts'
import { endPrepared } from '../../store/postgres/postgres-prepared.ts'
import { returnsRows } from '../../store/sql/control.ts'
import { translateSqliteError } from '../../store/sqlite/sqlite-errors.ts'
import type { PreparedEnd, Row } from '../../store/store.ts'
import { runAsCallbackOf } from '../../store/transaction/enclosing-scope.ts'
import { idleLimitColumn, setIdleLimit } from '../../store/transaction/idle-limit.ts'
import { labelColumn } from '../../store/transaction/label.ts'
import { LateUndo, lateUndoError } from '../../store/transaction/late-undo.ts'
import type { OwnScope } from '../../store/transaction/own-scope.ts'
import type { Adapter, BuiltInAdapter, OpenTransaction } from './adapter.ts'
import { carryOnClient, isCarrier, type Opening, runAsOpening } from './idle-limit-carrier.ts'
import { refuseEnds } from './refuse-ends.ts'
import { type Identified, MARK, READ_MARK, type ServerLink } from './server-link.ts'
import {
  hasEntered,
  isCallbackRunning,
  isDecided,
  nextSessionState,
  type SessionEvent,
  type SessionState,
} from './session-states.ts'

interface Opener<Tx> {
  readonly adapter: BuiltInAdapter<Tx>
  readonly engine: Engine
  readonly server: ServerLink | undefined
  readonly open: OpenTransaction<Tx> | undefined
  /** Releases the permit of this transaction. */
  readonly leave: (() => void) | undefined
}

interface Opened<Tx> {
  readonly tx: Tx
  /** Runs a function in the asynchronous context of the library's callback. */
  readonly inContext: <T>(run: () => T) => T
  /** Ends the library's callback. */
  readonly decision: { resolve(): void; reject(reason: unknown): void }
  /** Settles after the library's COMMIT or ROLLBACK. */
  readonly ended: Promise<unknown>
  readonly opening: Opening
}

/** How the transaction was opened. */
interface Setup {
  /** True if the application's option has opened the transaction, and may have joined an enclosing one. */
  readonly mayBeJoined: boolean
  /** True if SQLite's connection refuses writes until the transaction ends. */
  readonly isQueryOnly: boolean
}

const ROLLED_BACK = 'Holdfast has rolled the transaction back'
const FAIL = `do $$ begin raise '${ROLLED_BACK}'; end $$`

export class LibrarySession<Tx> implements Session {
  lentFailure: unknown
  endedByCallback: Error | undefined
  readonly #adapter: BuiltInAdapter<Tx>
  readonly #opened: Opened<Tx>
  readonly #send: SendToDriver
  readonly #statements: Statements
  #identified: Identified | undefined
  readonly #setup: Setup
  #state: SessionState = 'begun'
  /** Ends with the transaction, and so shows whether the callback has ended it. On SQLite, reading it removes it. */
  #mark: 'none' | 'savepoint' | 'setting' = 'none'
  #gate: CommitGate | undefined
  #lateUndo: LateUndo | undefined
  #allowEnds: (() => void) | undefined

  static async begin<Tx>(opener: Opener<Tx>, options: BeginOptions): Promise<Session> {
    const session = new LibrarySession(opener, options, await openTransaction(opener, options))
    try {
      await session.#setUp(opener, options)
      return session
    } catch (error) {
      session.release()
      // Knex, and MikroORM 6 on top of it, call back even if BEGIN has failed, with a transaction that has
      // ended. Only Knex reports the cause, through its promise.
      const cause = await session.#opened.ended.catch((reason) => session.#translate(reason, 'statement'))
      if (isHoldfastError(cause, 'STORE_UNAVAILABLE')) throw cause
      const { adapter, open } = opener
      throw open === adapter.transaction && isNoTransaction(error) ? beginFailed(adapter, error) : error
    }
  }

  private constructor(
    { adapter, engine, open }: Opener<Tx>,
    { readOnly, application }: BeginOptions,
    opened: Opened<Tx>,
  ) {
    this.#setup = {
      mayBeJoined: open !== adapter.transaction,
      isQueryOnly: adapter.database === 'sqlite' && readOnly && application,
    }
    this.#adapter = adapter
    this.#opened = opened
    this.#send = sendThrough(adapter as Required<BuiltInAdapter<Tx>>, opened.tx)
    this.#statements = engine.adopt((statement) =>
      isDecided(this.#state)
        ? Promise.reject(new HoldfastError('TRANSACTION_STATE', { reason: 'the transaction has ended' }))
        : this.#send(statement),
    )
  }

  async #setUp({ adapter, server }: Opener<Tx>, options: BeginOptions) {
    const { isolation, readOnly, application } = options
    const { tx, inContext } = this.#opened
    if (this.#setup.mayBeJoined) {
      checkArguments(
        'the option transaction',
        (Object(tx) === tx && inContext(() => adapter.find(tx as object)) !== undefined) ||
          `pass an open ${adapter.name} transaction of this database to work`,
        owners.get(tx as object)?.hasEnded !== false || 'open a new transaction for each call',
      )
    }
    if (application && (server !== undefined || adapter.hidesSql))
      this.#mark = adapter.database === 'sqlite' ? 'savepoint' : 'setting'
    if (adapter.database === 'sqlite') {
      if (this.#mark === 'savepoint') await this.#run('savepoint holdfast_mark')
      if (this.#setup.isQueryOnly) await this.#run('pragma query_only = on')
      return
    }
    const level = isolation === undefined ? '' : ` isolation level ${isolation.replace('-', ' ')}`
    if (level || readOnly) await this.#run(`set transaction${level}${readOnly ? ' read only' : ''}`)
    await this.#identifyAndLimit(server, options)
  }

  /** Sends at most one statement, and usually none on a client of `pg`. */
  async #identifyAndLimit(server: ServerLink | undefined, options: BeginOptions): Promise<void> {
    const { tx, inContext } = this.#opened
    const client = (await inContext(() => this.#adapter.clientOf?.(tx))) as PgClientLike | undefined
    const limit = this.#lacksIdleLimit(client, options) ? options.idleLimit : undefined
    carryOnClient(client)
    const columns = limit === undefined ? [] : [idleLimitColumn(limit)]
    if (limit !== undefined && options.label !== undefined) columns.push(labelColumn(options.label))
    const settings = [MARK, ...columns].join(', ')
    this.#identified = server?.recognize(client)
    if (server !== undefined && this.#identified === undefined)
      this.#identified = await server.identify(this, client, settings)
    else if (server === undefined && this.#mark === 'setting') await this.#run(`select ${settings}`)
    else if (limit !== undefined && options.isSupervised) await this.#run(`select ${columns.join(', ')}`)
    // A SELECT would take the snapshot of a request, and one SET has room only for the first setting.
    else if (limit !== undefined) await this.#run(setIdleLimit(limit)[0] as string)
  }

  /** True if the transaction is Holdfast's own, and its BEGIN has not carried the limit. */
  #lacksIdleLimit(client: unknown, { isSupervised }: BeginOptions): boolean {
    if (this.#adapter.database !== 'postgres' || this.#opened.opening.limited.has(client)) return false
    // The option may have joined a transaction of the application. On a carrier it has, because there was no BEGIN.
    // Otherwise that is unknown, and only a request can have an enclosing transaction.
    return !this.#setup.mayBeJoined || (isSupervised && !isCarrier(client))
  }

  run(statement: Statement): Promise<StatementResult> {
    return this.#statements.run(statement)
  }

  lockRows(request: RowLockRequest): Promise<Row[]> {
    return this.#statements.lockRows(request)
  }

  /** Runs a transaction's callback, and checks that the transaction can still commit. */
  async enter<T>(scope: OwnScope, work: () => Promise<T>): Promise<T> {
    const { tx, inContext } = this.#opened

    owners.set(tx as object, scope)
    this.#move('enter')
    try {
      const link = await inContext(() => this.#adapter.find(tx as object)?.link?.())
      scope.assertOpen()
      if (link === undefined)
        throw unsupported(
          this.#adapter.name,
          'its adapter does not recognize the transaction that it has opened',
        )
      const { gate } = link
      this.#gate = gate
      this.#allowEnds = refuseEnds(scope, gate, this.#adapter.handleOf?.(tx))
      this.#watchLateUndo(scope, gate)
      const endsBefore = gate.ends
      const ends = {
        callback: () => isDecided(this.#state),
        // The gate counts PREPARE as an end, but COMMIT PREPARED must still pass.
        transaction: () => gate.ends !== endsBefore && (isDecided(this.#state) || !gate.isEndingBranch),
      }
      scope.handle = this.#adapter.guard?.(tx, ends) ?? tx
      owners.set(scope.handle as object, scope)
      const result = await inContext(work)
      scope.assertOpen()
      this.#lateUndo?.allowSavepoints()
      await inContext(() => this.#adapter.flush?.(tx))
      if (this.#state !== 'verified') await this.verify(true)
      return result
    } catch (error) {
      this.lentFailure = this.#translate(error, 'statement')
      if (isRetriable(this.lentFailure) && !this.#adapter.hidesSql) throw error
      // The error may come from another connection, so ask this one whether it is lost.
      const lost = await this.#check().catch((reason: unknown) => reason)
      if (!isRetriable(this.lentFailure)) this.lentFailure = lost
      throw error
    } finally {
      this.#move('return')
    }
  }

  #watchLateUndo(scope: OwnScope, gate: CommitGate): void {
    // After the decision, the code of the option `transaction` may catch its own errors.
    const lateUndo = new LateUndo(
      () => scope.hasCallbackReturned && !(isDecided(this.#state) && this.#setup.mayBeJoined),
    )
    const stop = (): void => {
      if (gate.lateUndo === lateUndo) gate.lateUndo = undefined
    }
    this.#lateUndo = gate.lateUndo = lateUndo
    this.#opened.ended.then(stop, stop)
  }

  async verify(mustCommit: boolean): Promise<void> {
    // If the callback has caught an SQL error, PostgreSQL would silently turn COMMIT into ROLLBACK.
    if (mustCommit && !this.#identified?.watched?.canCommit()) await this.#check()
    this.#move(mustCommit ? 'verify' : 'doubt')
    if (this.endedByCallback !== undefined) throw this.endedByCallback
  }

  /** Finds out if the callback has ended the transaction. Rejects if it has failed or its connection is lost. */
  async #check(): Promise<void> {
    let isGone = false
    if (this.#adapter.database !== 'sqlite') {
      const { rows } = await this.#run(READ_MARK)
      const watched = this.#identified?.watched
      isGone = this.#mark === 'setting' && (watched ? watched.end !== undefined : rows[0]?.mark !== 'open')
    } else if (this.#mark === 'savepoint' && !isDecided(this.#state)) {
      this.#mark = 'none'
      isGone = await this.#run('release holdfast_mark').then(
        () => false,
        () => true,
      )
      // SQLite would reject the library's ROLLBACK, after which Prisma 6 never frees its connection.
      if (isGone) await this.#run('begin').catch(() => {})
    }
    if (isGone && !isDecided(this.#state))
      this.endedByCallback ??= new HoldfastError('TRANSACTION_ENDED', undefined)
  }

  async ping(): Promise<void> {
    if (this.#adapter.database === 'postgres') await this.#check()
  }

  async commit(): Promise<void> {
    const undone = this.#lateUndo?.error
    if (undone !== undefined) {
      await this.rollback()
      throw undone
    }
    if (this.#setup.isQueryOnly) await this.#run('pragma query_only = off')
    this.#decide()
    this.#revokeAtCommit()
    this.#opened.decision.resolve()
    await this.#opened.ended.catch((error: unknown) => Promise.reject(this.#translate(error, 'commit')))
    // A statement that the callback did not await may have failed after `verify`.
    if (this.#identified?.watched?.end === 'ROLLBACK')
      throw new HoldfastError('TRANSACTION_ABORTED', undefined)
  }

  /** A statement that the callback did not await would otherwise follow the COMMIT, outside the transaction. */
  #revokeAtCommit(): void {
    if (!hasEntered(this.#state)) return
    const { tx, ended } = this.#opened
    const { revoke, find } = this.#adapter
    this.#gate?.revokeUntil(ended)
    if (revoke === undefined) return
    const revokeIfEnded = (): void => {
      if (find(tx as object) === undefined) revoke(tx)
    }
    if (this.#setup.mayBeJoined) ended.then(revokeIfEnded, revokeIfEnded)
    else revoke(tx)
  }

  async rollback(): Promise<void> {
    if (this.#setup.isQueryOnly) await this.#run('pragma query_only = off')
    if (isCallbackRunning(this.#state)) await this.cancel()
    if (isCallbackRunning(this.#state) && this.#adapter.hidesSql) await this.#check().catch(() => {})
    // If the enclosing code catches the error, it must not commit half of the callback's writes.
    if (this.#setup.mayBeJoined && this.#adapter.database !== 'sqlite') await this.#run(FAIL).catch(() => {})
    this.release()
    await this.#opened.ended.catch(() => {}) // rejects with the reason that `release` has passed
  }

  /** After PREPARE the connection has no transaction, so the library's ROLLBACK in `release` does nothing. */
  async prepare(gid: string, last: Statement): Promise<StatementResult> {
    this.#gate?.endBranch(this.#opened.ended)
    await this.#adapter.endBranch?.(this.#opened.tx)
    this.#allowEnds?.()
    this.#lateUndo?.forbidSavepoints()
    if (this.#lateUndo?.error !== undefined) throw this.#lateUndo.error
    // After a failed statement PostgreSQL would answer PREPARE TRANSACTION with ROLLBACK, but `last` fails.
    const result = await this.run({ text: markAsBranchEnd(last.text), values: last.values, prepare: false })
    await this.#send({ text: markAsBranchEnd(`prepare transaction '${gid}'`), values: [] }).catch(
      (error: unknown) => Promise.reject(this.#translate(error, 'commit')),
    )
    if (this.#lateUndo?.error === undefined && (await this.#isPrepared(gid))) return result
    await this.endPrepared(gid, 'rollback')
    throw this.#lateUndo?.error ?? lateUndoError()
  }

  /** PREPARE TRANSACTION reports no error if a statement that Holdfast cannot see has ended the transaction. */
  async #isPrepared(gid: string): Promise<boolean> {
    if (this.#identified?.watched?.end === 'PREPARE TRANSACTION') return true
    const text = markAsBranchEnd(`select gid from pg_prepared_xacts where gid = '${gid}'`)
    return (await this.#run(text)).rows.length > 0
  }

  endPrepared(gid: string, how: 'commit' | 'rollback'): Promise<PreparedEnd> {
    const client = {
      query: (text: string) => this.#send({ text: markAsBranchEnd(text), values: [] }),
    } as PgClientLike
    return endPrepared(client, gid, how).catch((error: unknown) =>
      Promise.reject(this.#translate(error, 'commit')),
    )
  }

  async cancel(): Promise<void> {
    await this.#identified?.cancel()
  }

  release(): void {
    if (isDecided(this.#state)) return
    this.#decide()
    // Later writes of the callback would be autocommitted, or enter the connection's next transaction.
    // A callback that has failed can still write, from another branch of `Promise.all`.
    this.#gate?.revokeUntil(this.#opened.ended)
    if (hasEntered(this.#state)) this.#adapter.revoke?.(this.#opened.tx)
    if (isCallbackRunning(this.#state)) this.#adapter.disconnect?.(this.#opened.tx)
    this.#opened.decision.reject(new Error(ROLLED_BACK))
  }

  #move(event: SessionEvent): void {
    this.#state = nextSessionState(this.#state, event)
  }

  #decide(): void {
    this.#move('decide')
    this.#allowEnds?.()
    if (hasEntered(this.#state)) this.#adapter.abandonNested?.(this.#opened.tx)
  }

  #run(text: string): Promise<StatementResult> {
    return this.run({ text, values: [], prepare: false })
  }

  #translate(error: unknown, phase: 'statement' | 'commit'): unknown {
    if (isHoldfastError(error)) return error
    const original = driverErrorOf(error)
    return this.#adapter.database === 'sqlite'
      ? translateSqliteError(original)
      : translatePostgresError(original, phase)
  }
}

function openTransaction<Tx>(
  { adapter, open, leave }: Opener<Tx>,
  { timeoutMs, isolation, idleLimit, label }: BeginOptions,
): Promise<Opened<Tx>> {
  const decided = deferred<void>()
  const opened = deferred<Opened<Tx>>()
  const opening: Opening = { idleLimit, label, limited: new Set(), isOver: false }
  let isSettled = false
  const settled = () => {
    isSettled = true
  }
  decided.promise.then(settled, settled)
  const work = async (tx: Tx): Promise<void> => {
    opening.isOver = true
    const inContext = AsyncLocalStorage.snapshot()
    await undefined // `ended` is not assigned yet if the library calls back synchronously
    opened.resolve({ tx, inContext, decision: decided, ended, opening })
    return decided.promise
  }
  const ended: Promise<unknown> = runAsCallbackOf(undefined, async () => {
    await runAsOpening(opening, async () => open?.(work, { timeoutMs, isolation }))
    checkArguments(
      `the function that opens ${adapter.name} transactions`,
      isSettled || 'call work in a new transaction, await it, and return the promise of that transaction',
    )
  })
  ended.then(leave, (cause: unknown) => {
    opening.isOver = true
    leave?.()
    opened.reject(isHoldfastError(cause) ? cause : beginFailed(adapter, cause))
  })
  return opened.promise
}

function beginFailed({ name }: { name: string }, cause: unknown): Error {
  const server = addressIn(cause)
  return new HoldfastError(
    'STORE_UNAVAILABLE',
    { reason: `${name} could not begin a transaction${server === undefined ? '' : ` at ${server}`}` },
    { cause },
  )
}

/** Returns a function that runs statements in `tx` and rejects with the driver's errors. */
export function sendThrough<Tx>(adapter: Pick<Adapter<Tx>, 'query' | 'database'>, tx: Tx): SendToDriver {
  const dialect = adapter.database === 'sqlite' ? 'sqlite' : 'postgres'
  return async ({ text, values }) => {
    try {
      return await adapter.query(tx, { text, values: [...values], returnsRows: returnsRows(text, dialect) })
    } catch (error) {
      throw driverErrorOf(error)
    }
  }
}
