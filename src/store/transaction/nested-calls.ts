/** Decides how a transaction gets its connection if its caller may already have one. */
import type { Engine, TransactionKind } from '../engine/engine.ts'
import type { TransactionOptions } from '../store.ts'
import { enclosingScopes, isBesideTransaction } from './enclosing-scope.ts'

/** True if the `transaction` option may join a transaction of the caller. A worker's callback never has one. */
export function mayJoin({ library }: Engine, kind: TransactionKind): boolean {
  return library?.opener === 'option' && kind === 'callback'
}

/**
 * Makes one of Holdfast's reads urgent if its caller has an open transaction, on any store, because stores can share a pool.
 * In `outside`, that holds for every transaction.
 */
export function urgentIfNested(
  options: TransactionOptions,
  isInOwnTransaction: () => boolean,
): TransactionOptions {
  const isNested =
    options.readOnly && !options.application && (enclosingScopes().length > 0 || isInOwnTransaction())
  return isNested || isBesideTransaction() ? { ...options, urgent: true } : options
}
