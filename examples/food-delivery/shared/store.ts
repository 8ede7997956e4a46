import type { Store } from 'holdfast/legacy'
import { postgres, sqlite } from 'holdfast/legacy'
import { type DatabaseAddress, loadSqlite, openPgPool } from './database.ts'

/** Opens a Holdfast store. `close` also closes the database connections. */
export async function openStore(address: DatabaseAddress): Promise<{ store: Store; close(): Promise<void> }> {
  if (address.kind === 'postgres') {
    const pool = await openPgPool(address.url, 12)
    const store = postgres(pool)
    return {
      store,
      async close() {
        await store.close()
        await pool.end()
      },
    }
  }
  const open = await loadSqlite()
  // With `normal`, commits survive a killed process. Only a power failure could lose them.
  const store = sqlite({ open: () => open(address.path), synchronous: 'normal' })
  return { store, close: () => store.close() }
}
