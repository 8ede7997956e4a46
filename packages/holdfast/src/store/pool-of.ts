import type { Store } from './store.ts'

/**
 * Maps a store to its `pg` pool or SQLite `{ open }`, so that stores on one pool can share its limits.
 */
export const poolOfStore: WeakMap<Store, unknown> = new WeakMap()
