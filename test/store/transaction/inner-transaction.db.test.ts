import { describe, expect, it } from 'vitest'
import { tempFolder } from '#support/files'
import { freshPool } from '#support/postgres'
import { openSqlite } from '#support/sqlite'
import { postgres, sqlite } from '#support/store-engines'
import type { Store } from '../../../src/store/store.ts'

/** The callback calls `store` instead of `tx`, and no second connection is available. */
describe('a transaction that waits for its own connection', () => {
  it.each([
    ['SQLite', onSqlite],
    ['PostgreSQL with a pool of one', onPostgres],
    ['PostgreSQL with a pool of four, all in use', (test: Test) => onPostgres(test, 4)],
  ])('%s: times out, explains the cause, and rolls back', (_, on) =>
    on(async (store, connections) => {
      await store.execute('create table item (id integer primary key)')
      const holding: (() => void)[] = []
      const others = Array.from({ length: connections - 1 }, () =>
        store.transaction(async (tx) => {
          await tx.query('select 1 as one')
          await new Promise<void>((resolve) => holding.push(resolve))
        }),
      )
      const failed = store.transaction(
        async (tx) => {
          await tx.execute('insert into item values (1)')
          await store.execute('insert into item values (2)')
        },
        { timeoutMs: 1_000 },
      )
      await expect(failed).rejects.toMatchObject({ code: 'TRANSACTION_TIMEOUT', outcome: 'not-applied' })
      await expect(failed).rejects.toThrow(/waited for a connection.*inside a transaction use its `tx`/)
      for (const end of holding) end()
      await Promise.all(others)
      // The inner call is a separate transaction. It commits after the outer transaction has rolled back.
      await expect.poll(() => store.query('select id from item')).toEqual([{ id: 2 }])
    }),
  )
})

type Test = (store: Store, connections: number) => Promise<void>

async function onSqlite(test: Test): Promise<void> {
  const folder = tempFolder('inner')
  const store = sqlite({ open: () => openSqlite(folder.file('i.db')) as never })
  await test(store, 1)
  await store.close()
  folder.remove()
}

async function onPostgres(test: Test, max = 1): Promise<void> {
  await using database = await freshPool({ max })
  // A pool of four reserves one connection for urgent transactions.
  await test(postgres(database.pool), max === 1 ? 1 : max - 1)
}
