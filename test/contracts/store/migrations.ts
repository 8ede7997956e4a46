import {
  migrate,
  requireRevision,
  type TableSet,
} from '../../../packages/holdfast/src/store/migrations/migration-runner.ts'
import { sql } from '../../../packages/holdfast/src/store/sql/sql.ts'
import { codeOf } from '../code-of.ts'
import type { TestKit } from '../test-kit.ts'
import type { StoreFixture } from './fixture.ts'

export function describeMigrations({ describe, it, expect }: TestKit, fixture: StoreFixture): void {
  describe('migrations', () => {
    const make = (revisions: number, readableFrom = 1): TableSet => ({
      capability: 'thing',
      migrations: Array.from({ length: revisions }, (_, i) => {
        const statements = ({ table }: { table(name: string): string }): string[] => [
          `create table ${table(`thing_${i + 1}`)} (id integer primary key)`,
        ]
        return {
          revision: i + 1,
          readableFrom: i === 0 ? 1 : readableFrom,
          statements: { postgres: statements, sqlite: statements },
        }
      }),
    })

    it('applies each migration only once', async () => {
      expect(await migrate(fixture.store, [make(2)])).toHaveLength(2)
      expect(await migrate(fixture.store, [make(2)])).toEqual([])
      expect(await migrate(fixture.other, [make(3)])).toHaveLength(1)
    })

    it('applies migrations once if several stores migrate concurrently', async () => {
      const all = await Promise.all(
        Array.from({ length: 6 }, (_, i) => migrate(i % 2 ? fixture.store : fixture.other, [make(3)])),
      )
      expect(all.map((steps) => steps.length).sort()).toEqual([0, 0, 0, 0, 0, 3])
    })

    it('distinguishes tables that are missing, too old and too new', async () => {
      const need = (set: TableSet): Promise<void> =>
        fixture.store.transaction((tx) => requireRevision(tx, set))
      expect(await need(make(1)).catch((e) => e)).toMatchObject({
        code: 'SCHEMA_REVISION',
        details: { found: 0 },
      })
      await migrate(fixture.store, [make(2)])
      await need(make(2))
      await need(make(1)) // revision 2 has readableFrom: 1
      const old = await need(make(3)).catch((e) => e)
      expect(old).toMatchObject({ code: 'SCHEMA_REVISION', details: { found: 2, needed: 3 } })
      await migrate(fixture.store, [make(4, 4)])
      const newer = await need(make(2)).catch((e) => e)
      expect(newer).toMatchObject({ code: 'SCHEMA_REVISION', details: { found: 4, needed: 2 } })
      expect(await codeOf(migrate(fixture.store, [make(2)]))).toBe('SCHEMA_REVISION')
    })

    it('rolls back a failed migration completely', async () => {
      const broken: TableSet = {
        capability: 'broken',
        migrations: [
          {
            revision: 1,
            readableFrom: 1,
            statements: {
              postgres: ({ table }) => [`create table ${table('half')} (id integer)`, 'selec'],
              sqlite: ({ table }) => [`create table ${table('half')} (id integer)`, 'selec'],
            },
          },
        ],
      }
      expect(await codeOf(migrate(fixture.store, [broken]))).toBe('STATEMENT_FAILED')
      expect(await codeOf(fixture.store.query(sql`select * from ${fixture.store.table('half')}`))).toBe(
        'SCHEMA_REVISION',
      )
    })
  })
}
