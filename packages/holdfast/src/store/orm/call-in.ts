import { HoldfastError } from '../../core/errors/errors.ts'
import { show } from '../../core/validation/arguments.ts'
import { isTransaction } from '../arguments.ts'
import { borrowedClients } from '../engine/borrowed-client.ts'
import type { Engine } from '../engine/engine.ts'
import { finished, StatementPromise, unwrap } from '../engine/statement-promise.ts'
import type { AnyTransaction, Store, SyncTransaction, Transaction } from '../store.ts'
import { JoinedScope } from '../transaction/joined-scope.ts'
import { Scope } from '../transaction/scope.ts'
import { runSteps, type Steps } from '../transaction/steps.ts'
import { SyncScope } from '../transaction/sync-scope.ts'
import { findTransaction } from './find.ts'
import type { DetectedTransaction } from './link.ts'
import { enterGate } from './membership.ts'
import { onlyStore, type StoreNeed } from './open-stores.ts'

/** `store[ENGINE]` is the store's database adapter. */
export const ENGINE = Symbol('engine')

interface CallOptions {
  /** The name of the public function, as shown in error messages. */
  readonly subject: string
  readonly store: Store | StoreNeed
  /** True if the function runs a callback of the application, which may use the same transaction. */
  readonly hasCallback?: boolean
  /** True if the function delays its write until COMMIT, as `publish` does in Holdfast's transactions. */
  readonly queues?: boolean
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
  body: Body<Transaction, T>,
): Promise<T> {
  if (given instanceof Scope) {
    const run = () => body(given as Transaction)
    return given.track(run, given instanceof JoinedScope && given.isSync)
  }
  if (isTransaction(given) === true) return (async () => body(given as Transaction))()
  const found = findTransaction(given)
  if (found === undefined) return Promise.reject(unknownTransaction(options.subject, given))
  const borrowed = borrowedClients.get(found.client)
  if (borrowed === undefined) return joinIn(given, found, options, body)
  const { owner } = borrowed
  // If the library has a savepoint open, run the call inside that savepoint. Delayed writes are an exception:
  // they stay in the outer transaction's queue to preserve their order.
  const joined = () => joinIn(given, found, { ...options, store: owner.store }, body)
  return owner.track(borrowed.hasSavepoint && !options.queues ? joined : () => body(owner), true)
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
export function wakeAfter(tx: Transaction | SyncTransaction, wake: () => void): void {
  if (tx instanceof JoinedScope || tx instanceof SyncScope) {
    // On SQLite, wake the worker in a later turn of the event loop. If the worker took the write lock now,
    // the application's next synchronous transaction would block the whole process.
    tx.membership.afterCommit(tx.store.dialect.singleWriter ? () => void setImmediate(wake) : wake)
  } else if (!tx.joined) tx.afterCommit(wake)
}

/**
 * Returns the database library's transaction that `given` represents.
 * @throws CONFIG_INVALID if `given` is not an open transaction; UNSUPPORTED if its driver is unknown
 */
export function requireTransaction(subject: string, given: unknown): DetectedTransaction {
  const found = findTransaction(given)
  if (found !== undefined) return found
  throw unknownTransaction(subject, given)
}

function unknownTransaction(subject: string, given: unknown): HoldfastError<'CONFIG_INVALID'> {
  return new HoldfastError('CONFIG_INVALID', {
    subject,
    problems: [
      `the first argument must be an open transaction of Holdfast, pg, Kysely, Drizzle, TypeORM, Knex, MikroORM, Sequelize, Prisma or an SQLite driver, got ${show(given)}`,
    ],
  })
}

/** Remembers the store of each running callback, so that nested Holdfast calls use the same store. */
const enclosing = new WeakMap<object, Store>()

export function joinIn<T>(
  handle: object,
  found: DetectedTransaction,
  options: CallOptions,
  body: Body<JoinedScope, T>,
): Promise<T> {
  const { subject, store: wanted, hasCallback = false } = options
  const store =
    typeof wanted === 'object' ? wanted : (enclosing.get(handle) ?? onlyStore(subject, found.dialect, wanted))
  if (store.dialect.name !== found.dialect) {
    const problems = [`the transaction is on ${found.dialect}, but the store is on ${store.dialect.name}`]
    throw new HoldfastError('CONFIG_INVALID', { subject, problems })
  }
  const engine = (store as Store & { [ENGINE]: Engine })[ENGINE]
  const membership =
    found.link === undefined ? engine.adoptSync(found.client) : enterGate(engine, found.link(), hasCallback)
  const scope = new JoinedScope(store, membership, hasCallback)
  const encloses = hasCallback && typeof wanted === 'object' && !enclosing.has(handle)
  if (encloses) enclosing.set(handle, store)

  function end(): void {
    scope.end()
    if (encloses) enclosing.delete(handle)
  }

  async function finish(running: T | Promise<T>): Promise<T> {
    try {
      const result = await running
      const last = scope.isFinished ? undefined : await scope.flush()
      if (last !== undefined) await scope.runLast(last)
      membership.leave()
      return result
    } finally {
      end()
      if (scope.busy) await scope.waitForStatements()
    }
  }

  try {
    const running = unwrap(body(scope))
    if (typeof (running as Promise<T> | undefined)?.then !== 'function' && scope.isFinished) {
      end()
      membership.leave()
      return finished(running as T)
    }
    const promise = StatementPromise.of(finish(running))
    membership.hold(promise)
    return promise
  } catch (error) {
    end()
    membership.leave()
    throw error
  }
}
