/** The tests of each store share one database, because their locks have random names. */

import { sql } from 'holdfast'
import pg from 'pg'
import { afterAll, afterEach, beforeEach, describe, expect, it } from 'vitest'
import { tempFolder } from '#support/files'
import { LONG_TTL_MS } from '#support/leases'
import { freshPool } from '#support/postgres'
import { openSqlite } from '#support/sqlite'
import { storeOnPool } from '#support/store-at'
import { sqlite } from '#support/store-engines'
import { storeLocks } from '../../../src/concurrency/lock/store/store-engine.ts'
import { migrations } from '../../../src/migrations/index.ts'
import { migrate } from '../../../src/store/migrations/migration-runner.ts'
import type { Store } from '../../../src/store/store.ts'
import { describeLockContract } from '../../contracts/lock.ts'

const kit = { describe, it, expect, beforeEach, afterEach }
const options = { ttlMs: 1_000, longTtlMs: LONG_TTL_MS, tooShortMs: 49, rounds: 8 }

interface TwoStores {
  readonly stores: readonly [Store, Store]
  readonly url: string
}

const closing: (() => Promise<unknown>)[] = []
afterAll(async () => {
  for (const close of closing) await close()
})

let onSqlite: Promise<TwoStores> | undefined
async function openSqliteStores(): Promise<TwoStores> {
  const folder = tempFolder('locks')
  const url = folder.file('locks.db')
  const open = (): Store => sqlite({ open: () => openSqlite(url), synchronous: 'normal' })
  const stores = [open(), open()] as const
  await migrate(stores[0], migrations)
  closing.push(
    () => stores[0].close(),
    () => stores[1].close(),
    async () => folder.remove(),
  )
  return { stores, url }
}

let onPostgres: Promise<TwoStores> | undefined
async function openPostgresStores(): Promise<TwoStores> {
  const database = await freshPool()
  const other = new pg.Pool({ connectionString: database.url })
  other.on('error', () => {})
  const stores = [storeOnPool(database.pool), storeOnPool(other)] as const
  await migrate(stores[0], migrations)
  closing.push(
    () => other.end(),
    () => database.drop(),
  )
  return { stores, url: database.url }
}

/**
 * A new row takes its token from the clock. This function therefore waits for the clock to advance, as it
 * would during a real restore.
 */
async function deleteRow(store: Store, name: string): Promise<void> {
  await store.execute(sql`delete from ${store.table('lock')} where name = ${name}`)
  const deletedAtMs = Date.now()
  await expect.poll(() => Date.now()).toBeGreaterThan(deletedAtMs + 1)
}

describeLockContract(
  kit,
  'sqlite',
  async () => {
    onSqlite ??= openSqliteStores()
    const { stores } = await onSqlite
    let opened = 0
    return {
      open: async () => storeLocks(stores[opened++ % 2] as Store),
      deleteEntries: (name) => deleteRow(stores[0] as Store, name),
      dispose: async () => {},
    }
  },
  options,
)

for (const listening of [false, true]) {
  describeLockContract(
    kit,
    listening ? 'postgres with LISTEN' : 'postgres',
    async () => {
      onPostgres ??= openPostgresStores()
      const { stores, url } = await onPostgres
      const listen = async (): Promise<pg.Client> => {
        const client = new pg.Client({ connectionString: url })
        await client.connect()
        return client
      }
      let opened = 0
      return {
        open: async () => storeLocks(stores[opened++ % 2] as Store, listening ? listen : undefined),
        deleteEntries: (name) => deleteRow(stores[0] as Store, name),
        dispose: async () => {},
      }
    },
    options,
  )
}
