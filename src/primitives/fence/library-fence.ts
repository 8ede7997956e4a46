/** Runs the automatic fence in a transaction that the application has opened with its library. */

import { callIn, stepsIn } from '../../store/orm/call-in.ts'
import { engineOf, isSameDatabase } from '../../store/orm/engine-of.ts'
import type { LibraryLink } from '../../store/orm/link.ts'
import { findOpen } from '../../store/orm/own-transactions.ts'
import type { AnyTransaction, Store, Transaction } from '../../store/store.ts'
import { enclosingScopes } from '../../store/transaction/enclosing-scope.ts'
import type { LibraryGuard, LibraryTransaction } from '../../store/transaction/guard.ts'
import { runChecks } from '../../store/transaction/library-transaction.ts'
import { requireSchema } from '../../store/transaction/schema-check.ts'
import type { Scope } from '../../store/transaction/scope.ts'
import { checkBriefly } from '../../store/transaction/second-connection.ts'
import { AutomaticFence, type Holding } from './automatic-fence.ts'

/** Returns the guard of a transaction that is about to be opened under the lock. */
export function libraryGuard(holding: Holding, store: Store): LibraryGuard | undefined {
  if (!mayBeOwn(store)) return undefined
  const fence = new AutomaticFence(holding, store)
  const prepare = () => (store.dialect.singleWriter ? undefined : fence.prepare(false))
  const begin = (own: LibraryTransaction) => attach(own, { store, fence, isLate: false })

  // BEGIN takes no snapshot, so the token can still be recorded after it.
  function follow(tx: object): Promise<void> | undefined {
    const found = findOpen(store, tx)
    if (found === undefined) return undefined
    const own: LibraryTransaction = { tx, hasEnded: true, checks: [], atEnd: [] }
    if (found.link === undefined) return begin(own)
    const link = found.link()
    const begun = Promise.resolve(prepare()).then(() => begin(own))
    const delayCommit = ({ gate }: LibraryLink) => gate.beforeCommit(() => begun.then(() => runChecks(own)))
    const delayed = link instanceof Promise ? link.then(delayCommit) : delayCommit(link)
    return Promise.allSettled([delayed, begun]).then(() => {})
  }

  return { prepare, begin, follow }
}

/** Fences a transaction in which the lock was acquired. */
export async function joinLibraryTransaction(
  own: LibraryTransaction,
  holding: Holding,
  store: Store,
): Promise<void> {
  await checkTablesOnce(store)
  if (mayBeOwn(store)) await attach(own, { store, fence: new AutomaticFence(holding, store), isLate: true })
}

/** Inside one of Holdfast's transactions, the library can only open a savepoint. */
function mayBeOwn(store: Store): boolean {
  const isInside = enclosingScopes().some((outer) => isSameDatabase(outer.store, store))
  return engineOf(store).library !== undefined && !isInside
}

/** Does nothing unless `own` is on the database of `store`. On a synchronous connection, it finishes at once. */
function attach(
  own: LibraryTransaction,
  {
    store,
    fence,
    isLate,
  }: { readonly store: Store; readonly fence: AutomaticFence; readonly isLate: boolean },
): Promise<void> | undefined {
  if (engineOf(store).library?.find(own.tx) === undefined) return undefined
  const tx = own.tx as AnyTransaction
  const options = { subject: 'withLock', store, mayLackTables: true }
  const begun = stepsIn(tx, options, (open) => fence.beginInLibrary(open, isLate))
  own.checks.push(async () => {
    await begun
    if (!store.dialect.singleWriter) await callIn(tx, options, check)
  })
  return begun

  async function check(open: Transaction): Promise<void> {
    const statement = await fence.check(open)
    if (statement === undefined) return
    await (open as Transaction & Scope)
      .runWrites([statement])
      .catch((error) => Promise.reject(fence.explain(error)))
  }
}

/** Finds out whether `store` has Holdfast's tables, because a statement on a missing one would abort a transaction. */
export function checkTablesOnce(store: Store | undefined): Promise<void> | undefined {
  if (store?.schemaCheck.state !== 'due' || engineOf(store).library === undefined) return undefined
  return checkBriefly(store, () => requireSchema(store).catch(() => {}))
}
