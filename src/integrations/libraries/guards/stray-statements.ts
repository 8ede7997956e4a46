/**
 * Sends a statement that bypasses the `tx` of its callback. A read goes out at once, and a write is held back: see
 * store/transaction/outside/outside-write.ts.
 *
 * If the text does not show which it is, as with a function, the statement gets a *trial*: it runs in a transaction,
 * and PostgreSQL says whether that has written. A read-only transaction would not do, because a function that catches
 * all errors would then skip its write, and report success.
 */

import { driverErrorOf } from '../../../store/orm/driver-error.ts'
import { engineOf } from '../../../store/orm/engine-of.ts'
import { controlOf } from '../../../store/sql/control.ts'
import { isWrite } from '../../../store/sql/is-write.ts'
import { locksRows, mayWrite } from '../../../store/sql/may-write.ts'
import { noteStatement, runAsCallbackOf } from '../../../store/transaction/enclosing-scope.ts'
import {
  forbidsWrites,
  holdWrite,
  type Origin,
  refusalFor,
  refuseWrite,
} from '../../../store/transaction/outside/outside-write.ts'

export interface Route<T> {
  /** Sends the statement as the library would have. */
  send(): Promise<T>
  /** Lends the connection on which the statement would run. Without it, a statement that may write counts as a write. */
  readonly borrow?: (<R>(use: (connection: Connection<T>) => Promise<R>) => Promise<R>) | undefined
}

export interface Connection<T> {
  /** True if it is known to have no open transaction. */
  readonly isIdle: boolean
  send(): Promise<T>
  /** Runs a statement of Holdfast, and returns the number of its rows. */
  run(text: string): Promise<number>
}

/** Matches the start of a write up to its table or procedure, which contains no values. */
const HEAD = /^\s*((?:insert into|update|delete from|merge into|call)\s+[\w."`]+|select\s+[\w."]+(?=\())/i

const IS_IN_TRANSACTION = '/*NO LOAD BALANCE*/select 1 where now() <> statement_timestamp()'
const HAS_WRITTEN = '/*NO LOAD BALANCE*/select 1 where pg_current_xact_id_if_assigned() is not null'
const FAIL_TRANSACTION = "do $$ begin raise 'Holdfast has refused a write of this transaction'; end $$"

/** True for the statements of a trial itself. A guard that knows its origin by the transaction must let them pass. */
export function isTrialStatement(text: unknown): boolean {
  return text === IS_IN_TRANSACTION || text === HAS_WRITTEN || text === FAIL_TRANSACTION
}

/** A trial may need a row that the callback has locked. It must give up before it causes a deadlock. */
const LIMIT_LOCK_WAIT = 'set local lock_timeout = 200'
const LOCK_NOT_AVAILABLE = '55P03'
/** A procedure has tried to commit, or a read-only transaction to write. */
const WRITE_STATES: readonly unknown[] = ['2D000', '25006']

export function sendPast<T>(origin: Origin | undefined, text: unknown, route: Route<T>): Promise<T> {
  if (!forbidsWrites(origin)) return route.send()
  const { name: dialect } = origin.store.dialect
  if (isWrite(text, dialect)) return holdWrite(origin, strayWriteError(origin, text), route.send)
  if (dialect === 'postgres' && (mayWrite(text) || locksRows(text)))
    return sendUnlessItWrites(origin, text, route)
  noteStatement()
  return route.send()
}

/** `write` names the write for the reader. By default, that is the start of its SQL. */
export function strayWriteError(origin: Origin, text: unknown, write = HEAD.exec(String(text))?.[1]): Error {
  return refusalFor(origin, engineOf(origin.store).library?.name ?? 'transaction', write ?? 'a write')
}

/** For a statement that cannot wait, such as a stream: returns the error to throw if it is a stray write. */
export function refusalOf(origin: Origin | undefined, text: unknown): Error | undefined {
  const isStray = forbidsWrites(origin) && isWrite(text, origin.store.dialect.name)
  return isStray ? refuseWrite(origin, strayWriteError(origin, text)) : undefined
}

async function sendUnlessItWrites<T>(origin: Origin, text: unknown, { send, borrow }: Route<T>): Promise<T> {
  const refusal = strayWriteError(origin, text)
  noteStatement()
  // A COMMIT in the text would end the trial.
  if (borrow === undefined || controlOf(text, 'postgres') !== undefined)
    return holdWrite(origin, refusal, send)
  async function tryOn(connection: Connection<T>): Promise<{ readonly result: T } | undefined> {
    if (connection.isIdle || (await connection.run(IS_IN_TRANSACTION)) === 0)
      return mayWrite(text) ? tryAlone(origin, connection) : { result: await connection.send() }
    // The transaction is about to write these rows. If it locked them now, it could block the callback that it waits for.
    if (locksRows(text)) return { result: await holdWrite(origin, refusal, connection.send) }
    return { result: await tryInTransaction(origin, refusal, connection) }
  }
  // The guards on the layers below must not see the trial as a stray statement of its own.
  const tried = await runAsCallbackOf(undefined, () => borrow(tryOn))
  return tried === undefined ? holdWrite(origin, refusal, send) : tried.result
}

/** Returns undefined if the statement writes. It has then had no effect. */
async function tryAlone<T>(
  origin: Origin,
  connection: Connection<T>,
  isReadOnly = false,
): Promise<{ readonly result: T } | undefined> {
  await connection.run(isReadOnly ? 'begin read only' : 'begin')
  let tried: { readonly result: T } | undefined
  try {
    if (!isReadOnly) await connection.run(LIMIT_LOCK_WAIT)
    const result = await connection.send()
    if ((await connection.run(HAS_WRITTEN)) === 0 || !forbidsWrites(origin)) tried = { result }
  } catch (error) {
    await connection.run('rollback').catch(() => {})
    const { code } = Object(driverErrorOf(error))
    // A read can wait for a lock too, such as that of a migration. This function evidently lets errors pass.
    if (code === LOCK_NOT_AVAILABLE && !isReadOnly) return tryAlone(origin, connection, true)
    if (WRITE_STATES.includes(code)) return undefined
    throw error
  }
  await connection.run(tried === undefined ? 'rollback' : 'commit')
  return tried
}

/** In a transaction of the application, nothing has committed yet, so it is enough to hold the result back. */
async function tryInTransaction<T>(origin: Origin, refusal: Error, connection: Connection<T>): Promise<T> {
  const result = await connection.send()
  if ((await connection.run(HAS_WRITTEN)) === 0) return result
  return holdWrite(origin, refusal, () => result).catch(async (error: unknown) => {
    await connection.run(FAIL_TRANSACTION).catch(() => {}) // the application may catch the error, and commit
    throw error
  })
}
