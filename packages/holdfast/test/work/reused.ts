/**
 * Reuses PostgreSQL databases within a test file, because creating a database takes longer than most tests.
 * Use it only in tests that start no child processes and that leave all connections idle or closed.
 */

import { afterEachFile } from '#support/each-file/cleanups'
import { openStoreAt, type StoreAt } from '#support/store-at'
import { freshStore } from '#support/stores'
import { LONG_WAIT_MS } from '#support/time/limits'
import { sql } from '../../src/store/sql/sql.ts'
import type { Store } from '../../src/store/store.ts'
import { EFFECTS, stores } from './stores.ts'

interface Reused extends StoreAt {
  /** The tables of a fresh database. Any other table is dropped after each test. */
  readonly tables: ReadonlySet<string>
}

const idle: Reused[] = []
afterEachFile(async () => {
  for (const database of idle.splice(0)) await database[Symbol.asyncDispose]()
})

const [sqlite, onPostgres] = stores as [(typeof stores)[number], (typeof stores)[number]]

export const reusedStores: typeof stores = [sqlite, { ...onPostgres, open: openReused }]

async function openReused() {
  const taken: { database: Reused; opened: StoreAt }[] = []
  const take = async (): Promise<StoreAt> => {
    const database = idle.pop() ?? (await make())
    const opened = openStoreAt(database.at, { max: 12 })
    taken.push({ database, opened })
    return opened
  }
  return {
    ...(await take()),
    second: take,
    async [Symbol.asyncDispose]() {
      for (const { database, opened } of taken) {
        await opened[Symbol.asyncDispose]()
        await empty(database)
        idle.push(database)
      }
    },
  }
}

async function make(): Promise<Reused> {
  const fresh = await freshStore('postgres', { pool: { max: 1 } })
  await fresh.store.execute(EFFECTS)
  return { ...fresh, tables: new Set(await tablesOf(fresh.store)) }
}

async function tablesOf(store: Store): Promise<string[]> {
  const rows = await store.query<{ name: string }>(
    sql`select tablename as name from pg_tables where schemaname = 'public' and tablename <> 'holdfast_schema'`,
  )
  return rows.map((row) => row.name)
}

/** Resets a database for the next test. Fails if the previous test keeps holding a lock. */
async function empty({ store, tables }: Reused): Promise<void> {
  const statements = (await tablesOf(store)).map((name) =>
    tables.has(name) ? `delete from ${name}` : `drop table ${name} cascade`,
  )
  await store.execute(`set local lock_timeout = ${LONG_WAIT_MS}; ${statements.join('; ')}`)
}
