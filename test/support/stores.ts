import { migrations } from '../../src/migrations/index.ts'
import { migrate } from '../../src/store/migrations/migration-runner.ts'
import type { Contents } from './database/sources.ts'
import { createMigratedSqlite } from './database/sqlite-template.ts'
import { tempFolder } from './files.ts'
import { freshDatabase } from './postgres.ts'
import { openStoreAt, type PostgresSettings, type StoreAt } from './store-at.ts'

export const storeKinds = ['sqlite', 'postgres'] as const
export type StoreKind = (typeof storeKinds)[number]

/** Creates a database and opens a store on it. Disposing of the result drops the database. */
export async function freshStore(
  kind: StoreKind,
  { isMigrated = true, pool = {} }: { isMigrated?: boolean; pool?: PostgresSettings } = {},
): Promise<StoreAt> {
  const { at, drop } = await freshPlace(kind, isMigrated ? 'all tables' : 'empty')
  const opened = openStoreAt(at, pool)
  // The tables exist, so this only opens the file and checks its version, as an application does at its start.
  if (isMigrated && kind === 'sqlite') await migrate(opened.store, migrations)
  return {
    ...opened,
    async [Symbol.asyncDispose]() {
      await opened[Symbol.asyncDispose]()
      await drop()
    },
  }
}

interface Place {
  readonly at: string
  drop(): Promise<void>
}

async function freshPlace(kind: StoreKind, contents: Contents): Promise<Place> {
  if (kind === 'postgres') {
    const { url, drop } = await freshDatabase(contents)
    return { at: url, drop }
  }
  const folder = tempFolder('store')
  const at = folder.file('store.db')
  if (contents !== 'empty') await createMigratedSqlite(at)
  return { at, drop: async () => folder.remove() }
}

/** Selects the stores for a test that is the same on each. `npm test` uses only PostgreSQL, and `.ci/run` both. */
export function inThisRun<Kind extends string | { readonly name: string }>(all: readonly Kind[]): Kind[] {
  const wanted = process.env.HOLDFAST_TEST_STORES
  return all.filter((one) => wanted !== 'postgres' || (typeof one === 'string' ? one : one.name) === wanted)
}
