/** Finds the *manual* transactions of a library, which the application begins and commits without a callback. */
import { isOpening } from '../../../api/adapter/begin-settings.ts'
import type { LibraryTransaction } from '../../../store/transaction/guard.ts'
import { beginManualTransaction, runChecks } from '../../../store/transaction/guards/library-transaction.ts'
import { saysReadOnly } from '../own-transactions.ts'
import { wrap, wrapOnce } from '../wrap-once.ts'

/** `target[method]` begins one, unless it gets a callback. `isReadOnly` is for a builder that hides its options. */
export function watchManualTransactions(
  target: object,
  method: string,
  isReadOnly?: (self: object) => boolean,
): void {
  wrapOnce('manual transactions', target, method, (call, self, given) => {
    const hasCallback = given.some((one) => typeof one === 'function')
    if (hasCallback || isOpening() || given.some(saysReadOnly) || isReadOnly?.(self)) return call(self, given)
    return beginManualTransaction(() => call(self, given) as Promise<unknown>)
  })
}

/** Knex resolves `trx.commit()` even if COMMIT has failed, so the check must fail before it. */
export function checkBeforeKnexCommits(trx: object, own: LibraryTransaction): void {
  wrap(trx, 'commit', (call, self, given) => {
    if (own.checks.length === 0) return call(self, given)
    const committed = runChecks(own).then(
      () => call(self, given),
      async (error: unknown) => {
        const rolledBack = (trx as { rollback(error: unknown): Promise<unknown> }).rollback(error)
        wrap(trx, 'rollback', () => rolledBack) // a second one would hide the error
        await rolledBack
        throw error
      },
    )
    committed.catch(() => {}) // the promise of the transaction has the error too
    return committed
  })
}
