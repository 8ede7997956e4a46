/** One attempt of a transaction, from BEGIN to COMMIT. `run-transaction.ts` repeats it after a conflict. */
import { failpoint, hasFailpoints } from '../../core/diagnostics/failpoint.ts'
import type { Deadline } from '../engine/deadline.ts'
import {
  type BeginOptions,
  type Engine,
  runsCallback,
  type Session,
  type Statement,
  type TransactionKind,
} from '../engine/engine.ts'
import { WriteLock } from '../engine/write-lock.ts'
import type { Rerun } from '../rerun.ts'
import type { Store, TransactionOptions } from '../store.ts'
import { runHooks } from './after-commit.ts'
import { commitTransaction } from './commit.ts'
import { enclosingScopes, runAsCallbackOf } from './enclosing-scope.ts'
import { checkGuards, explainByGuards, guardsOf, prepareGuards } from './guards/guards.ts'
import { idleLimitOf } from './idle-limit.ts'
import { showToWatcher } from './lock-watch.ts'
import { readOnlyScopes } from './outside/outside-write.ts'
import { OwnScope } from './own-scope.ts'
import { unlessRefused } from './refused-writes.ts'
import { rollBackAfter } from './rollback.ts'
import { checkSchemaVersion, needsSchemaCheck } from './schema-check.ts'
import { runSteps } from './steps.ts'
import { asUnanswered } from './unanswered.ts'

export interface StoreContext {
  readonly store: Store
  readonly engine: Engine
  /** The deadlines of the running transactions. */
  readonly deadlines?: Set<Deadline>
}

export interface Attempt {
  readonly kind: TransactionKind
  readonly mode: TransactionOptions
  /** The first attempt has the number 1. */
  readonly number: number
  readonly deadline: Deadline
  readonly rerun?: Rerun | undefined
}

/** A transaction that is still open after its callback has returned. */
export interface Uncommitted<T> {
  readonly session: Session
  readonly tx: OwnScope
  readonly result: T
}

/**
 * Runs `work` in a transaction, and commits it. A two-phase commit passes `prepare`, which then takes the place of COMMIT,
 * and is responsible for the session and the hooks.
 */
export async function runAttempt<T, Result = T>(
  { store, engine }: StoreContext,
  attempt: Attempt,
  work: (tx: OwnScope, attempt: number) => Promise<T>,
  prepare?: (open: Uncommitted<T>) => Promise<Result>,
): Promise<Result> {
  const { kind, mode, deadline, rerun } = attempt
  const readOnly = mode.readOnly === true
  const guards = guardsOf(store, mode)
  if (guards !== undefined) await deadline.race(prepareGuards(guards))
  const writeLock = new WriteLock()
  if (store.dialect.singleWriter) showToWatcher({ store, options: mode, deadline, writeLock })
  let tx: OwnScope | undefined
  let result: T
  /** The statements that share a round trip with COMMIT. */
  let lastWrites: readonly Statement[] = []

  try {
    // 1. Get a connection. The session sends BEGIN later, together with the first statement.
    const beginning = engine.begin(beginOptionsOf(store, attempt, writeLock))
    let session: Session
    try {
      session = beginning instanceof Promise ? await deadline.race(beginning) : beginning
    } catch (error) {
      Promise.resolve(beginning).then(releaseLate).catch(ignore)
      throw asUnanswered(error, store, 'begin')
    }
    const scope = new OwnScope(store, session, attempt.number, deadline)
    scope.writeLock = writeLock
    scope.excludesWriters = engine.dialect.singleWriter || engine.hasOneConnection === true
    scope.rerun = rerun
    scope.isolation = mode.isolation
    scope.guards = guards
    if (!readOnly) scope.atEnd = []
    else if (runsCallback(kind)) readOnlyScopes.add(scope)
    tx = scope

    // 2. Run the work, wait for what it has not awaited, and let the guards have the last word.
    const run = async (): Promise<T> => {
      // An autocommit statement has no separate COMMIT, so the failpoint comes before the statement.
      if (kind === 'statement' && !readOnly && hasFailpoints()) await failpoint('store.commit.before')
      if (!mode.mayLackTables && needsSchemaCheck(store, mode)) await runSteps(checkSchemaVersion(scope))
      if (guards !== undefined) for (const guard of guards) await guard.begin?.(scope)
      const result = await work(scope, attempt.number)
      let queued = scope.isFlushed() ? lastWrites : await scope.flush()
      if (rerun?.reason !== undefined) throw rerun.reason
      if (scope.guards !== undefined) queued = [...queued, ...(await checkGuards(scope))]
      if (session.commitWith !== undefined && prepare === undefined) lastWrites = queued
      else if (queued.length > 0) await scope.runWrites(queued)
      return result
    }
    const running = runsCallback(kind) ? asCallback(engine, scope, session, run) : run()
    try {
      result = await deadline.race(running)
      deadline.throwIfFired()
      scope.end()
    } catch (thrown) {
      throw await rollBackAfter(session, scope, { thrown, running, deadline })
    }

    // 3. Commit, and release the connection.
    if (prepare !== undefined) return await prepare({ session, tx, result })
    await commitTransaction(session, { writes: lastWrites, kind, readOnly, deadline })
  } catch (error) {
    writeLock.end(false)
    await tx?.runAtEnd()
    throw explainByGuards(error, tx)
  }

  // 4. Tell everyone who has waited for the commit.
  writeLock.end(true)
  tx.hasCommitted = true
  if (tx.guards !== undefined) for (const guard of tx.guards) guard.committed?.()
  if (tx.atEnd?.length) await tx.runAtEnd()
  if (tx.hooks.length > 0) await runHooks(tx, result)
  return result as unknown as Result
}

/** Calls `run` with the library's `tx` in `scope.handle`, and in a context that shows the open transaction to the guards. */
function asCallback<T>(
  { library }: Engine,
  scope: OwnScope,
  session: Session,
  run: () => Promise<T>,
): Promise<T> {
  const scopes = [...enclosingScopes(), scope]
  const runInScopes = () => runAsCallbackOf(scopes, run)
  return unlessRefused([scope], () => library?.enter(scope, session, runInScopes) ?? runInScopes())
}

function beginOptionsOf(store: Store, { kind, mode, deadline }: Attempt, writeLock: WriteLock): BeginOptions {
  const { isolation, readOnly = false, urgent = false, label } = mode
  const { applicationName = '' } = store.schemaCheck
  const callbackMs = runsCallback(kind) || mode.hasCallback ? deadline.ms : undefined
  return {
    kind,
    isolation,
    readOnly,
    urgent,
    idleLimit: idleLimitOf(store, callbackMs, !runsCallback(kind)),
    label: label === undefined ? undefined : { text: label, applicationName },
    deadline,
    writeLock,
  }
}

function releaseLate(session: Session): void {
  session.release(false)
}

function ignore(): void {}
