import { appendCallers } from '../../core/diagnostics/users-frames.ts'
import { HoldfastError, isHoldfastError } from '../../core/errors/errors.ts'
import { checkArguments, show } from '../../core/validation/arguments.ts'
import { INTERNALS } from '../../core/validation/private-keys.ts'
import { borrowedClients, type ClientOwner } from '../engine/borrowed-client.ts'
import type { Membership } from '../engine/engine.ts'
import { sharedByCopies } from '../engine/shared-by-copies.ts'
import { finished, StatementPromise, unwrap } from '../engine/statement-promise.ts'
import type { AnyTransaction, Store, Transaction } from '../store.ts'
import { runWithin } from '../transaction/enclosing-scope.ts'
import { JoinedScope } from '../transaction/joined-scope.ts'
import type { OwnScope } from '../transaction/own-scope.ts'
import { checkSchemaVersion } from '../transaction/schema-check.ts'
import { Scope } from '../transaction/scope.ts'
import { runSteps, type Steps } from '../transaction/steps.ts'
import { refuseNesting } from './application-tx.ts'
import { engineOf } from './engine-of.ts'
import type { DetectedTransaction } from './link.ts'
import { enterGate } from './membership.ts'

/** Maps each transaction that a library has opened for Holdfast to the store's transaction. */
export const owners = sharedByCopies('owners', () => new WeakMap<object, OwnScope>())

export interface CallOptions {
  /** The name of the public function, as shown in error messages. */
  readonly subject: string
  readonly store: Store
  /** True if the function runs a callback of the application, which may use the same transaction. */
  readonly hasCallback?: boolean
  /** True if the function delays its write until COMMIT, as `publish` does in Holdfast's transactions. */
  readonly queues?: boolean
  /** True if the function uses none of Holdfast's tables. */
  readonly mayLackTables?: boolean
  /** True if `hf` may stand in for `tx`. The function then runs in a transaction of its own. */
  readonly mayRunAlone?: boolean
}

type Body<Tx, T> = (tx: Tx) => T | Promise<T>

/**
 * Runs a public function, such as `publish`, in a transaction that Holdfast or a database library began.
 *
 * Guarantee: the transaction does not commit before the call has finished. It rolls back if the call fails
 * and the application does not handle the error. In a library's transaction, an error that occurs before the
 * first asynchronous step is thrown synchronously.
 */
export function callIn<T>(
  given: AnyTransaction,
  options: CallOptions,
  work: Body<Transaction, T>,
): Promise<T> {
  const { subject, store, hasCallback = false } = options
  const body = options.mayLackTables || store.schemaCheck.state === 'passed' ? work : withSchemaCheck(work)
  if (given instanceof Scope) {
    if (engineOf(given.store) !== engineOf(store)) return Promise.reject(foreignTransaction(subject))
    const run = () => body(given as unknown as Transaction)
    return given.track(run, given instanceof JoinedScope && given.isSync)
  }
  if (isWrapped(given)) {
    if (engineOf(given.store) !== engineOf(store)) return Promise.reject(foreignTransaction(subject))
    return (async () => body(given))()
  }
  if (options.mayRunAlone && isHoldfast(given)) return runAlone(given, options, work)
  const { library } = engineOf(store)
  if (library === undefined || Object(given) !== given)
    return Promise.reject(unknownTransaction(subject, store, given))

  const opener = owners.get(given)
  // Ignore a transaction that has ended, because the library may reuse its object for another one, as with a
  // `pg` client.
  if (opener !== undefined && !opener.hasEnded) {
    assertUsable(subject, store, opener)
    // Write immediately instead of queuing until COMMIT. Holdfast cannot see the library's savepoints here,
    // so it could not discard a queued write after a rollback to one.
    return opener.track(() => joinIn(given, store, opener.membership(), body), true)
  }
  const found: DetectedTransaction | undefined = library.find(given)
  if (found === undefined) throw unknownTransaction(subject, store, given)
  const join = () => joinFound(given, store, found, hasCallback, body)
  const borrowed = found.client && borrowedClients.get(found.client)
  if (borrowed === undefined) return join()
  const { owner } = borrowed
  assertUsable(subject, store, owner)
  // If the library has a savepoint open, run the call inside that savepoint. Delayed writes are an exception:
  // they stay in the outer transaction's queue to preserve their order.
  return owner.track(borrowed.hasSavepoint && !options.queues ? join : () => body(owner), true)
}

/** The members of a `holdfast(db)` object that the store's code needs. */
export interface HasStore {
  readonly [INTERNALS]: { readonly store: Store }
}

export function isHoldfast(given: unknown): given is HasStore {
  return (given as Partial<HasStore> | null | undefined)?.[INTERNALS]?.store !== undefined
}

/**
 * @throws CONFIG_INVALID if `hf` belongs to a different store, or if this is called inside a transaction's
 * callback
 */
export function checkAlone(subject: string, store: Store, hf: HasStore): void {
  checkArguments(
    subject,
    hf[INTERNALS].store === store || 'it was defined with another result of holdfast(db)',
  )
  refuseNesting(subject, store, { isRead: subject === 'readVersioned', bypassesOption: true })
}

async function runAlone<T>(
  hf: HasStore,
  { subject, store, mayLackTables, hasCallback }: CallOptions,
  work: Body<Transaction, T>,
): Promise<T> {
  checkAlone(subject, store, hf)
  return store.transaction(async (tx) => (hasCallback ? runWithin(tx, () => work(tx)) : work(tx)), {
    isolation: 'read-committed',
    mayLackTables,
    hasCallback,
    isOfCaller: true,
  })
}

/**
 * Splits the arguments of a call that may omit `tx`, and whose next argument is a name. An explicit
 * `undefined` is not treated as an omitted `tx`. It is rejected later, because the caller meant to pass a
 * transaction.
 */
export function splitTx<Rest extends unknown[]>(
  store: Store,
  given: readonly unknown[],
): [tx: AnyTransaction, ...Rest] {
  const isOmitted = given.length === 0 || typeof given[0] === 'string'
  return (isOmitted ? [{ [INTERNALS]: { store } }, ...given] : given) as [AnyTransaction, ...Rest]
}

/**
 * Sends the schema version check ahead of the call's statements, and prevents the commit if it fails. The
 * call does not wait for the reply, because a later call in the same transaction could then overtake it.
 */
function withSchemaCheck<T>(body: Body<Transaction, T>): Body<Transaction, T> {
  return (tx) => {
    const checked = runSteps(checkSchemaVersion(tx))
    if (!(checked instanceof Promise)) return body(tx)
    checked.catch(
      (error: unknown) =>
        isHoldfastError(error, 'SCHEMA_VERSION_MISMATCH') && tx instanceof Scope && tx.doom(error),
    )
    const running = body(tx)
    return Promise.allSettled([running]).then(([call]) =>
      call.status === 'rejected' && isHoldfastError(call.reason, 'CONFIG_INVALID')
        ? running
        : checked.then(() => running),
    )
  }
}

/** Like `callIn`, but `steps` is a generator, so it can also run in a synchronous SQLite transaction. */
export function stepsIn<T>(
  given: AnyTransaction,
  options: CallOptions,
  steps: (tx: Transaction) => Steps<T>,
): Promise<T> {
  return callIn(given, options, (tx) => runSteps(steps(tx)))
}

/**
 * Calls `wake` after the transaction commits. If a database library began the transaction, `wake` might also
 * be called after a rollback.
 */
export function wakeAfter(tx: Transaction, wake: () => void): void {
  if (tx instanceof JoinedScope) {
    // On SQLite, wake the worker in a later turn of the event loop. If the worker took the write lock now,
    // the application's next synchronous transaction would block the whole process.
    tx.membership.afterCommit(tx.store.dialect.singleWriter ? () => void setImmediate(wake) : wake)
  } else if (!tx.joined) tx.afterCommit(wake)
}

/** Runs a call in a transaction that the application has opened. */
export function joinFound<T>(
  handle: object,
  store: Store,
  found: DetectedTransaction,
  hasCallback: boolean,
  body: Body<JoinedScope, T>,
): Promise<T> {
  const engine = engineOf(store)
  const membership =
    found.link === undefined ? engine.adoptSync(found.client) : enterGate(engine, found.link(), hasCallback)
  return joinIn(handle, store, membership, body)
}

/** Recognizes an object that wraps a transaction of a store. Testing only for `query` would also accept a store. */
function isWrapped(tx: unknown): tx is Transaction {
  const given = tx as { query?: unknown; store?: unknown } | null | undefined
  return typeof given?.query === 'function' && typeof given.store === 'object' && 'joined' in given
}

function assertUsable(subject: string, store: Store, owner: ClientOwner): void {
  if (owner.store !== store) throw foreignTransaction(subject)
  owner.assertOpen()
}

function foreignTransaction(subject: string): HoldfastError<'CONFIG_INVALID'> {
  return new HoldfastError('CONFIG_INVALID', { subject, problems: ['tx belongs to another holdfast()'] })
}

function unknownTransaction(subject: string, store: Store, given: unknown): HoldfastError<'CONFIG_INVALID'> {
  const { library } = engineOf(store)
  const expected = library
    ? `an open ${library.name} transaction of the database that you passed to holdfast()`
    : 'a transaction from hf.transaction or another callback of Holdfast'
  const isRoot = INTERNALS in Object(given) || (library !== undefined && given === library.root)
  const got = isRoot ? 'the database itself, on which no transaction is open' : show(given)
  return new HoldfastError('CONFIG_INVALID', {
    subject,
    problems: [`tx must be ${expected}, got ${got}`],
  })
}

function joinIn<T>(
  handle: object,
  store: Store,
  membership: Membership,
  body: Body<JoinedScope, T>,
): Promise<T> {
  const scope = new JoinedScope(store, membership)
  scope.handle = handle

  async function finish(running: T | Promise<T>): Promise<T> {
    try {
      const result = await running
      if (!scope.isFinished) await scope.runWrites(await scope.flush())
      membership.leave()
      return result
    } finally {
      scope.end()
      if (scope.busy) await scope.waitForStatements()
    }
  }

  try {
    const running = unwrap(body(scope))
    if (typeof (running as Promise<T> | undefined)?.then !== 'function' && scope.isFinished) {
      scope.end()
      membership.leave()
      return finished(running as T)
    }
    const promise = StatementPromise.of(finish(running))
    membership.hold(promise)
    return promise
  } catch (error) {
    scope.end()
    membership.leave()
    appendCallers(error)
    throw error
  }
}
