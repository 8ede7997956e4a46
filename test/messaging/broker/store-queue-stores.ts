/** Opens and migrates the queue's store, given its URL. */

import { holdfast } from 'holdfast'
import pg from 'pg'
import { storeOf, storeOnPool } from '#support/store-at'
import { migrations } from '../../../src/migrations/index.ts'
import { migrate } from '../../../src/store/migrations/migration-runner.ts'
import type { Store } from '../../../src/store/store.ts'

export interface OpenStore {
  readonly store: Store
  close(): Promise<void>
}

export function openStore(url: string): OpenStore {
  if (url.startsWith('sqlite:')) {
    const store = storeOf(holdfast(url))
    return { store, close: () => store.close() }
  }
  const pool = new pg.Pool({ connectionString: url, max: 10 })
  pool.on('error', () => {})
  return { store: storeOnPool(pool), close: () => pool.end() }
}

export async function migrateQueue(url: string): Promise<void> {
  const { store, close } = openStore(url)
  await migrate(store, migrations)
  await close()
}
