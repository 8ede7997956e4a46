import type { Store } from './store.ts'

/**
 * Maps a store to its `pg` pool or SQLite `{ open }`, so that `holdfast-devtools` can intercept the driver.
 */
export const poolOfStore: WeakMap<Store, unknown> = new WeakMap()
