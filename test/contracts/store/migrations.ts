import type { Migration } from '../../../src/store/migrations/migration.ts'
import { migrate } from '../../../src/store/migrations/migration-runner.ts'
import { sql } from '../../../src/store/sql/sql.ts'
import { findSchemaVersion } from '../../../src/store/transaction/schema-check.ts'
import { codeOf } from '../code-of.ts'
import type { TestKit } from '../test-kit.ts'
import type { StoreFixture } from './fixture.ts'

export function describeMigrations({ describe, it, expect }: TestKit, fixture: StoreFixture): void {
  describe('migrations', () => {
    const creating = (table: string, ...others: string[]) => ({
      postgres: [`create table @schema@."holdfast_${table}" (id integer primary key)`, ...others],
      sqlite: [`create table "holdfast_${table}" (id integer primary key)`, ...others],
    })
    const make = (versions: number, readableFrom = 1): Migration[] =>
      Array.from({ length: versions }, (_, i) => ({
        version: i + 1,
        readableFrom: i === 0 ? 1 : readableFrom,
        ...creating(`thing_${i + 1}`),
      }))

    it('applies each migration only once', async () => {
      expect(await migrate(fixture.store, make(2))).toHaveLength(2)
      expect(await migrate(fixture.store, make(2))).toEqual([])
      expect(await migrate(fixture.other, make(3))).toHaveLength(1)
    })

    it('applies migrations once if several stores migrate concurrently', async () => {
      const all = await Promise.all(
        Array.from({ length: 6 }, (_, i) => migrate(i % 2 ? fixture.store : fixture.other, make(3))),
      )
      expect(all.flat().sort()).toEqual(['version 1', 'version 2', 'version 3'])
    })

    it('distinguishes tables that are missing, too old and too new', async () => {
      const need = async (version: number) => (await findSchemaVersion(fixture.store, version)).state
      expect(await need(1)).toBe('missing')
      await migrate(fixture.store, make(2))
      expect([await need(1), await need(2), await need(3)]).toEqual(['newer', 'current', 'older'])
      await migrate(fixture.store, make(4, 4))
      expect(await need(2)).toBe('unreadable')
      expect(await codeOf(migrate(fixture.store, make(2)))).toBe('SCHEMA_VERSION_MISMATCH')
    })

    it('rolls back a failed migration completely', async () => {
      const broken: Migration = {
        version: 1,
        readableFrom: 1,
        ...creating('half', 'drop table nothing_here'),
      }
      expect(await codeOf(migrate(fixture.store, [broken]))).toBe('STATEMENT_FAILED')
      expect(await codeOf(fixture.store.query(sql`select * from ${fixture.store.table('half')}`))).toBe(
        'SCHEMA_VERSION_MISMATCH',
      )
    })
  })
}
