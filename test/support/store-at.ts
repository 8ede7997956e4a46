import pg from 'pg'
import type { Store } from '../../packages/holdfast/src/store/store.ts'
import { openSqlite } from './sqlite.ts'
import { postgres, sqlite } from './store-engines.ts'

export interface StoreAt extends AsyncDisposable {
  readonly store: Store
  /** The PostgreSQL URL or SQLite path with which another process can open the same database. */
  readonly at: string
}

/**
 * Opens a store with its own pool or SQLite handle. Also works in child processes of tests.
 * An SQLite store that holds the two-phase commit log needs `synchronous` set to 'full'.
 */
export function openStoreAt(
  at: string,
  poolOptions: pg.PoolConfig = {},
  synchronous: 'normal' | 'full' = 'normal',
): StoreAt {
  if (!at.startsWith('postgres')) {
    const store = sqlite({ open: () => openSqlite(at), synchronous })
    return { store, at, [Symbol.asyncDispose]: () => store.close() }
  }
  const pool = new pg.Pool({ ...poolOptions, connectionString: at })
  // Tests break connections on purpose.
  pool.on('error', () => {})
  pool.on('connect', (client) => client.on('error', () => {}))
  const store = postgres(pool)
  return {
    store,
    at,
    async [Symbol.asyncDispose]() {
      await store.close()
      await pool.end()
    },
  }
}
