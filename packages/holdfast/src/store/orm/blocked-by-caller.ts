/**
 * Ids and locks commit in separate transactions, because they must survive a rollback. On SQLite and PGlite,
 * such a transaction cannot begin while the caller's own transaction is open. The caller would wait for its
 * whole timeout, and block all other writers.
 */
import { HoldfastError } from '../../core/errors/errors.ts'
import type { WriteLock } from '../engine/write-lock.ts'
import type { Store } from '../store.ts'
import { enclosingScopes } from '../transaction/enclosing-scope.ts'
import { isSameDatabase } from './engine-of.ts'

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

function writeLocksOfCaller(store: Store): WriteLock[] {
  return enclosingScopes().flatMap((scope) => (isSameDatabase(scope.store, store) && scope.writeLock) || [])
}

function blockedError({ subject, remedy }: SecondTransaction): HoldfastError {
  const reason = `${subject} needs its own transaction, but this database runs one at a time, and the caller's is open; ${remedy}`
  return new HoldfastError('TRANSACTION_STATE', { reason })
}
