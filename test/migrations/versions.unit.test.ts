/**
 * Keeps released schema versions unchanged. If this test fails, add a migration instead of updating the
 * recorded file: docs/contributing/migrations.md.
 */

import { readdirSync } from 'node:fs'
import { expect, it } from 'vitest'
import { openSqlite } from '#support/sqlite'
import { postgres, sqlite } from '#support/store-engines'
import { migrations } from '../../src/migrations/index.ts'
import { printMigrations } from '../../src/store/migrations/migration-sql.ts'
import { SCHEMA_VERSION } from '../../src/store/transaction/schema-check.ts'

const never = (): never => {
  throw new Error('does not connect')
}
const versions = [postgres({ connect: never }), sqlite({ open: never })].flatMap((store) =>
  migrations.map((migration) => ({
    file: `${migration.version}.${store.dialect.name}.sql`,
    text: printMigrations(store, [migration]),
  })),
)

it.each(versions)('the migration SQL still matches the snapshot $file', async ({ file, text }) => {
  await expect(text).toMatchFileSnapshot(`versions/${file}`)
})

it('a migration exists for every snapshot, and for every schema version up to the current one', () => {
  const recorded = readdirSync(new URL('versions', import.meta.url))
  expect(versions.map(({ file }) => file)).toEqual(expect.arrayContaining(recorded))
  expect(migrations.map(({ version }) => version)).toEqual(
    Array.from({ length: SCHEMA_VERSION }, (_, i) => i + 1),
  )
})

it('prints SQL that brings SQLite from each version to the same tables, even if it runs twice', () => {
  const upTo = (version: number) => printMigrations(sqlite({ open: never }), migrations.slice(0, version))
  const after = (...applied: number[]) => {
    const database = openSqlite(':memory:')
    for (const version of applied) database.exec(upTo(version))
    const found = [
      'sql from sqlite_master order by name',
      'id, version, readable_from, length(store_id) from holdfast_schema',
    ].map((rows) => database.prepare(`select ${rows}`).all())
    database.close()
    return found
  }
  for (let from = 0; from <= SCHEMA_VERSION; from++)
    expect(after(from, SCHEMA_VERSION, SCHEMA_VERSION)).toEqual(after(SCHEMA_VERSION))
})
