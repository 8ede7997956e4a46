import { expect, it } from 'vitest'
import { freshStore, storeKinds } from '../../../../../test/support/stores.ts'
import { diffMigrations, lockTables, migrate, outboxTables } from '../../../src/admin/tables/index.ts'
import { createTables } from '../../../src/store/migrations/create-tables.ts'

it.each(storeKinds)('returns the statements that upgrade one part and add another on %s', async (kind) => {
  const added = createTables(({ table }) => [`alter table ${table('lock')} add column note text`])
  const newer = {
    ...lockTables,
    migrations: [...lockTables.migrations, { revision: 2, readableFrom: 1, statements: added }],
  }
  await using opened = await freshStore(kind, { tables: [lockTables] })
  const { store } = opened
  const sets = [newer, outboxTables]
  const statements = await diffMigrations(store, sets)
  expect(statements).toContainEqual(expect.stringMatching(/^update "holdfast_revision" .* = 'lock'$/))
  for (const statement of statements) await store.execute(statement)
  expect(await diffMigrations(store, sets)).toEqual([])
  expect(await migrate(store, sets)).toEqual([])
})
