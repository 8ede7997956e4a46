/** Opens and migrates the queue's store, given its URL. */
import pg from 'pg'
import { openSqlite } from '#support/sqlite'
import { postgres, sqlite } from '#support/store-engines'
import { migrations } from '../../../src/admin/tables/index.ts'
import { migrate } from '../../../src/store/migrations/migration-runner.ts'
import type { Store } from '../../../src/store/store.ts'

export interface OpenStore {
  readonly store: Store
  close(): Promise<void>
}

export function openStore(url: string): OpenStore {
  if (url.startsWith('sqlite:')) {
    const store = sqlite({ open: () => openSqlite(url.slice('sqlite:'.length)) as never })
    return { store, close: () => store.close() }
  }
  const pool = new pg.Pool({ connectionString: url, max: 10 })
  pool.on('error', () => {})
  return { store: postgres(pool), close: () => pool.end() }
}

export async function migrateQueue(url: string): Promise<void> {
  const { store, close } = openStore(url)
  await migrate(store, migrations)
  await close()
}
