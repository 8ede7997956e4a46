/** Finds the transactions that the application has opened itself around the current call. */
import { AsyncVariable } from '../../core/diagnostics/async-variable.ts'
import { sharedByCopies } from '../engine/shared-by-copies.ts'
import type { Store } from '../store.ts'
import { enclosingLibraryTransactions } from '../transaction/guards/library-transaction.ts'
import { engineOf } from './engine-of.ts'
import { type DetectedTransaction, isNoTransaction } from './link.ts'
import type { Method } from './members.ts'

interface OwnTransaction {
  readonly tx: object
  readonly isReadOnly: boolean
  isRunning: boolean
}

const enclosing = sharedByCopies('ownTransactions', () => new AsyncVariable<readonly OwnTransaction[]>())

/** Wraps the callback of a transaction, so that `isInOwnTransactionOn` finds that transaction until it has returned. */
export function asOwnCallback(work: Method, isReadOnly: boolean, txOf = (first: unknown) => first): Method {
  return function (this: unknown, ...given) {
    const own = { tx: Object(txOf(given[0])), isReadOnly, isRunning: true }
    const end = (): void => {
      own.isRunning = false
    }
    let returned: unknown
    try {
      returned = enclosing.run([...running(), own], () => work.apply(this, given))
      return isEager(returned) ? returned.finally(end) : returned
    } finally {
      if (!isEager(returned)) end()
    }
  }
}

/** True if a transaction that the application has opened for writing on the database of `store` has led to this call. */
export function isInOwnTransactionOn(store: Store): boolean {
  const root = engineOf(store)?.library?.root as object
  return (
    running().some(({ tx, isReadOnly }) => !isReadOnly && isOpenOn(store, tx)) ||
    enclosingLibraryTransactions().some(({ isManual, connection }) => isManual && connection?.roots.has(root))
  )
}

/** True if the callback of a transaction that `matches` has led to this call, and has not returned yet. */
export function isInOwnCallback(matches: (tx: object) => boolean): boolean {
  return running().some(({ tx }) => matches(tx))
}

function running(): OwnTransaction[] {
  return enclosing.get()?.filter(({ isRunning }) => isRunning) ?? []
}

/** A callback that returns a lazy query has finished, and a handler would start that query. */
function isEager(value: unknown): value is Promise<unknown> {
  return value instanceof Promise && value.constructor === Promise
}

/** Some libraries let a callback commit by itself, and continue afterwards. */
function isOpenOn(store: Store, tx: object): boolean {
  const found = findOpen(store, tx)
  if (found === undefined || found.link !== undefined) return found !== undefined
  const { inTransaction, isTransaction } = Object(found.client)
  return Boolean(inTransaction ?? isTransaction)
}

/** Returns undefined if `tx` is not on the database of `store`, or if its library knows that no transaction is open. */
function findOpen(store: Store, tx: object): DetectedTransaction | undefined {
  try {
    return engineOf(store)?.library?.find(tx)
  } catch (error) {
    if (isNoTransaction(error)) return undefined
    throw error
  }
}
