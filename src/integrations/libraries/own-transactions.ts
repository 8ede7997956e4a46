import { isOpening } from '../../api/adapter/begin-settings.ts'
import type { Method } from '../../store/orm/members.ts'
import { asOwnCallback } from '../../store/orm/own-transactions.ts'
import type { LibraryTransaction } from '../../store/transaction/guard.ts'
import { runLibraryTransaction } from '../../store/transaction/guards/library-transaction.ts'
import { wrapOnce } from './wrap-once.ts'

interface Reading {
  /** Returns true if the builder on which the method is called is read-only. */
  readonly isReadOnly?: (self: object) => boolean
  /** Returns the object that the application passes to Holdfast as `tx`. By default, it is the callback's argument. */
  readonly txOf?: () => object
  /** See `runLibraryTransaction`. */
  readonly onBegun?: (tx: object, own: LibraryTransaction) => void
}

/** Tracks the application's own transactions. `target[method]` runs a callback in one, and may also take options. */
export function watchOwnTransactions(
  target: object,
  method: string,
  { isReadOnly, txOf, onBegun }: Reading = {},
): void {
  wrapOnce('own transactions', target, method, (call, self, given) => {
    const at = given.findIndex((one) => typeof one === 'function')
    if (at === -1 || isOpening()) return call(self, given)
    const reads = isReadOnly?.(self) ?? given.some(saysReadOnly)
    const work = asOwnCallback(given[at] as Method, reads, txOf)
    const open = (callback: Method) => call(self, given.with(at, callback))
    return reads ? open(work) : runLibraryTransaction(open, work, txOf, onBegun)
  })
}

export function saysReadOnly(options: unknown): boolean {
  const { readOnly, accessMode = options } = Object(options)
  return readOnly === true || (typeof accessMode === 'string' && /\bread only\b/i.test(accessMode))
}
