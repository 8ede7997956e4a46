import type { Engine } from '../engine/engine.ts'
import type { Store } from '../store.ts'

/** `store[ENGINE]` is the store's database adapter. */
export const ENGINE = Symbol.for('holdfast.engine')

export function engineOf(store: Store): Engine {
  return (store as Store & { [ENGINE]: Engine })[ENGINE]
}

/** True if `a` and `b` are the same store, or come from two calls of `holdfast(db)` with the same `db`. */
export function isSameDatabase(a: Store, b: Store): boolean {
  return (engineOf(a)?.library?.root ?? a) === (engineOf(b)?.library?.root ?? b)
}
