import type { Engine } from '../engine/engine.ts'
import { sharedByCopies } from '../engine/shared-by-copies.ts'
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

/** Maps each object that was passed to `holdfast` to the first store that was made from it. */
export const storeOfRoot = sharedByCopies('storeOfRoot', () => new WeakMap<object, Store>())

/** Returns a store that was made from one of these objects, and `preferred` if that is one. */
export function storeOfRoots(roots: ReadonlySet<unknown>, preferred: Store): Store | undefined {
  if (roots.has(engineOf(preferred).library?.root)) return preferred
  return [...roots].map((root) => storeOfRoot.get(root as object)).find(Boolean)
}
