/**
 * Ids and locks commit in separate transactions, because they must survive a rollback. On SQLite and PGlite,
 * such a transaction cannot begin while the caller's own transaction is open. The caller would wait for its
 * whole timeout, and block all other writers. The same can happen behind a pooler that has no free connection.
 */
import { HoldfastError } from '../../core/errors/errors.ts'
import { systemClock } from '../../core/time/clock.ts'
import { within } from '../../core/time/timer.ts'
import type { WriteLock } from '../engine/write-lock.ts'
import type { Store } from '../store.ts'
import { awaitedByVictim } from '../transaction/brief-wait.ts'
import { enclosingScopes } from '../transaction/enclosing-scope.ts'
import { engineOf, isSameDatabase } from './engine-of.ts'

/** The default of PostgreSQL's own `deadlock_timeout`. */
const DEADLOCK_TIMEOUT_MS = 1_000

interface SecondTransaction {
  readonly subject: string
  readonly store: Store
  readonly remedy: string
}

/**
 * Waits for `running`, which needs its own transaction. `running` continues if this function throws.
 * @throws TRANSACTION_STATE as soon as a transaction of the caller has the write lock
 */
export function unlessBlockedByCaller<T>(call: SecondTransaction, running: Promise<T>): Promise<T> {
  const locks = writeLocksOfCaller(call.store)
  if (locks.length === 0) return running
  return new Promise((resolve, reject) => {
    const refuse = () => void reject(blockedError(call))
    const removers = locks.map((lock) => lock.whenTaken(refuse))
    void running.then(resolve, reject).then(() => {
      for (const remove of removers) remove()
    })
    if (locks.some((lock) => lock.isHeld)) refuse()
  })
}

/** True if a new transaction on `store` would be blocked by a transaction that the caller has open. */
export function isBlockedByCaller(store: Store): boolean {
  return writeLocksOfCaller(store).some((lock) => lock.isHeld)
}

/** Like `unlessBlockedByCaller`, for a call that must not continue in the background. @throws TRANSACTION_STATE */
export function refuseIfBlockedByCaller(call: SecondTransaction): void {
  if (isBlockedByCaller(call.store)) throw blockedError(call)
}

/**
 * Waits for `running`, which needs another connection, and whose result is cached. If the caller's transaction holds a
 * connection of a pooler, a long wait counts as a deadlock. That transaction then rolls back, which frees its
 * connection, and is retried once `running` has ended.
 * @throws DEADLOCK
 */
export function unlessPoolerIsFull<T>(subject: string, running: Promise<T>): Promise<T> {
  if (!enclosingScopes().some(({ store }) => engineOf(store).mayHavePooler)) return running
  return within(systemClock, DEADLOCK_TIMEOUT_MS, running, () => {
    const deadlock = new HoldfastError('DEADLOCK', { call: subject })
    awaitedByVictim.set(deadlock, Promise.allSettled([running]))
    return deadlock
  })
}

function writeLocksOfCaller(store: Store): WriteLock[] {
  return enclosingScopes().flatMap((scope) => (isSameDatabase(scope.store, store) && scope.writeLock) || [])
}

function blockedError({ subject, remedy }: SecondTransaction): HoldfastError {
  const reason = `${subject} needs its own transaction, but this database runs one at a time, and the caller's is open; ${remedy}`
  return new HoldfastError('TRANSACTION_STATE', { reason })
}
