/** Runs the automatic fence in a transaction that the application has opened with its library. */

import { stepsIn } from '../../store/orm/call-in.ts'
import { engineOf, isSameDatabase, storeOfRoots } from '../../store/orm/engine-of.ts'
import type { Sql } from '../../store/sql/sql.ts'
import type { AnyTransaction, Store } from '../../store/store.ts'
import { enclosingScopes } from '../../store/transaction/enclosing-scope.ts'
import type { LibraryGuard, LibraryTransaction } from '../../store/transaction/guard.ts'
import { execute, runSteps, type Steps, wait } from '../../store/transaction/steps.ts'
import { AutomaticFence } from './automatic-fence.ts'
import { noteFencedRow } from './fence.ts'
import { type Holding, hasOneWriter } from './holding.ts'

/** Returns the guard of a transaction with a callback that is about to be opened under the lock. */
export function libraryGuard(holding: Holding): LibraryGuard {
  const { store } = holding
  return {
    prepare: () => (hasOneWriter(store) ? undefined : new AutomaticFence(holding, store).prepare()),
    begin: (own) => void fenceTransaction(own, holding, false),
  }
}

/**
 * Makes `own` commit only together with the check of the lock, and keeps the lock until it has ended. Returns a promise if its next
 * statement must wait. The commit reports a failure too, except on a synchronous connection, where this call throws it.
 */
export function fenceTransaction(
  own: LibraryTransaction,
  holding: Holding,
  isLate: boolean,
): Promise<void> | undefined {
  const store = own.fenced.has(holding) ? undefined : storeOf(own, holding)
  if (store === undefined) return undefined
  const fence = new AutomaticFence(holding, store, isLate)
  const run = (statements: readonly Sql[]) => runIn(own, fence, statements)
  // With a single writer, nobody can record a token between the check and the commit, so it can come first.
  const isCheckedFirst = hasOneWriter(store)

  function* begin(): Steps<void> {
    if (isCheckedFirst) return yield* wait(run(fence.checks))
    yield* wait(fence.prepare())
    if (fence.locksRow) noteFencedRow(own, holding)
    yield* wait(run(fence.opening))
  }

  const begun = runSteps(begin()) ?? undefined
  begun?.catch(() => {})
  own.fenced.add(holding)
  own.atEnd.push(holding.keep())
  own.checks.push(async () => {
    await begun
    if (isCheckedFirst || holding.replacedIn.has(own)) return
    await fence.assertNotReplaced()
    await run(fence.checks)
  })
  return begun
}

/** Returns the store on whose database `own` runs, if that is known. */
export function storeOf({ connection, tx }: LibraryTransaction, { store }: Holding): Store | undefined {
  if (connection !== undefined) return storeOfRoots(connection.roots, store)
  // Inside one of Holdfast's transactions, the library can only open a savepoint.
  if (tx === undefined || enclosingScopes().some((outer) => isSameDatabase(outer.store, store)))
    return undefined
  return engineOf(store).library?.find(tx) && store
}

/** Without a connection, the statements go through the library. On a synchronous one, they have run when this returns. */
function runIn(
  { connection, tx }: LibraryTransaction,
  fence: AutomaticFence,
  statements: readonly Sql[],
): Promise<void> | void {
  function* explained(steps: () => Steps<unknown>): Steps<void> {
    try {
      yield* steps()
    } catch (error) {
      throw fence.explain(error)
    }
  }
  if (statements.length === 0) return
  if (connection !== undefined)
    return runSteps(explained(() => wait(connection.run(fence.compile(statements)))))
  return stepsIn(
    tx as AnyTransaction,
    { subject: 'withLock', store: fence.store, mayLackTables: true },
    (open) =>
      explained(function* () {
        for (const statement of statements) yield* execute(open, statement)
      }),
  )
}
