import pg from 'pg'
import type { StoreAt } from '#support/store-at'
import { freshStore, type StoreKind } from '#support/stores'

/**
 * Like `freshStore`, but on PostgreSQL the tables are in the schema `holdfast`, where Python expects them.
 * The search path lets the tests' own SQL use the same names on both databases.
 */
export async function freshStoreForPython(kind: StoreKind): Promise<StoreAt> {
  const opened = await freshStore(kind)
  if (kind === 'sqlite') return opened
  const client = new pg.Client({ connectionString: opened.at })
  await client.connect()
  await client.query(`alter schema public rename to holdfast;
    alter database ${new URL(opened.at).pathname.slice(1)} set search_path = holdfast`)
  await client.end()
  return opened
}
