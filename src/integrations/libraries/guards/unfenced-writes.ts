/**
 * A write outside any transaction cannot be fenced. But a holder that was paused for too long knows by its own clock
 * that it has lost its lock, so its writes through the library's root object are refused before they are sent.
 */
import { textOf } from '../../../store/engine/driver-statement.ts'
import type { DialectName } from '../../../store/sql/dialect.ts'
import { isWrite } from '../../../store/sql/is-write.ts'
import { enclosingScopes } from '../../../store/transaction/enclosing-scope.ts'
import { knownLoss } from '../../../store/transaction/guards.ts'
import { enclosingLibraryTransactions } from '../../../store/transaction/library-transaction.ts'

/** Returns LOCK_LOST if the caller has lost its lock, and is not in a transaction, whose fence would decide. */
export function lostLock(): Error | undefined {
  const loss = knownLoss()
  return loss && enclosingScopes().length + enclosingLibraryTransactions().length === 0 ? loss : undefined
}

export function staleWriteError(statement: unknown, dialect?: DialectName): Error | undefined {
  const loss = lostLock()
  return loss && isWrite(textOf(statement), dialect) ? loss : undefined
}
