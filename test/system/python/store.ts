import pg from 'pg'
import { freshDatabase } from '#support/postgres'
import { openStoreAt, type StoreAt } from '#support/store-at'
import { freshStore, type StoreKind } from '#support/stores'

/**
 * Like `freshStore`, but on PostgreSQL the tables are in the schema `holdfast`, where Python expects them.
 * The search path lets the tests' own SQL use the same names on both databases.
 */
export async function freshStoreForPython(kind: StoreKind): Promise<StoreAt> {
  if (kind === 'sqlite') return freshStore(kind)
  const { url, drop } = await freshDatabase('migrated')
  const client = new pg.Client({ connectionString: url })
  await client.connect()
  await client.query(`alter database ${new URL(url).pathname.slice(1)} set search_path = holdfast`)
  await client.end()
  const opened = openStoreAt(url, { schema: 'holdfast' })
  return {
    ...opened,
    async [Symbol.asyncDispose]() {
      await opened[Symbol.asyncDispose]()
      await drop()
    },
  }
}
