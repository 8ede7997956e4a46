import { type Check, hasMethods, show } from '../core/validation/arguments.ts'

export function isStore(store: unknown): Check {
  return hasMethods('store', store, STORE, 'transaction', 'read', 'table')
}

const STORE = 'a store created by postgres(pool) or sqlite({ open })'

/** Checks for a transaction. Testing only for `query` would also accept a store. */
export function isTransaction(tx: unknown): Check {
  const given = tx as { query?: unknown; store?: unknown } | null | undefined
  return (
    (typeof given?.query === 'function' && typeof given.store === 'object' && 'joined' in given) ||
    `tx must be the transaction that hf.transaction passes to its callback, got ${show(tx)}`
  )
}

export function isStoreOrTransaction(on: unknown): Check {
  if (isStore(on) === true || isTransaction(on) === true) return true
  return `the first argument must be a store or an open transaction, got ${show(on)}`
}
