/**
 * Some dumps of earlier releases have the same schema version, but different columns. The other tests of this
 * folder start from a store of the previous release, so only this one notices if a migration does not add a missing column.
 */
import { expect, it } from 'vitest'
import { dumps, restore } from '../frozen/restore.ts'
import { connectTo, oldStore, runOn } from './stores.ts'
import { deployCommands } from './upgrade-steps.ts'

const COLUMNS = {
  PostgreSQL: `
    select table_name || '.' || column_name as name
    from information_schema.columns
    where table_schema = 'holdfast'`,
  SQLite: `
    select t.name || '.' || c.name as name
    from sqlite_master t, pragma_table_info(t.name) c
    where t.type = 'table' and t.name like 'holdfast%'`,
}

it.each([
  ['PostgreSQL', '.postgres.sql'],
  ['SQLite', '.sqlite.sql'],
] as const)(
  "gives each dump on %s the columns of the previous release's upgraded store",
  async (database, ending) => {
    const columnsOf = async (url: string) =>
      (await connectTo(url)<{ name: string }>(COLUMNS[database])).map(({ name }) => name).sort()
    const previous = await oldStore(database)
    await previous.upgrade()
    const expected = await columnsOf(previous.url)
    expect(expected).toContain('holdfast_id_counter.server_run')

    const ofDatabase = dumps.filter((dump) => dump.endsWith(ending))
    expect(ofDatabase.length).toBeGreaterThan(1)
    for (const dump of ofDatabase) {
      const url = await restore(dump, { hasBranches: false })
      await runOn(url, 'new', deployCommands().join('\n'))
      expect.soft(await columnsOf(url), dump).toEqual(expected)
    }
  },
)
