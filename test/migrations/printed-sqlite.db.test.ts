/** The printed SQL adds a column on SQLite by copying its table. */
import { readFileSync } from 'node:fs'
import { expect, it } from 'vitest'
import { openSqlite } from '#support/sqlite'
import { sqlite } from '#support/store-engines'
import { migrations } from '../../src/migrations/index.ts'
import { tableNames } from '../../src/store/migrations/migration.ts'
import { scriptSql } from '../../src/store/migrations/print-migrations.ts'
import { restore } from '../system/frozen/restore.ts'
import { query, rowsOf, runScript, shapeOf } from './inspect.ts'

const store = sqlite({
  open() {
    throw new Error('does not connect')
  },
})
const script = (versions: typeof migrations): string => `${scriptSql(store, versions).join(';\n')};`
const ADDITIONS = tableNames(store, migrations).map(
  (name) => `alter table "holdfast_${name}" add column note text`,
)
const NEXT = [
  ...migrations,
  { version: migrations.length + 1, readableFrom: 1, postgres: [], sqlite: ADDITIONS },
]
const withoutVersion = (shape: string[]) => shape.filter((line) => !line.startsWith('version '))

it('can add a column to every table, and keeps their rows, counters, indexes, triggers and views', async () => {
  const [copied, altered] = [await restore('0.1.0.sqlite.sql'), await restore('0.1.0.sqlite.sql')]
  await runScript(altered, `${script(migrations)} ${ADDITIONS.join(';')}`)
  await runScript(copied, 'create view backlog as select * from holdfast_outbox; delete from holdfast_outbox')
  const rows = await rowsOf(copied)
  await runScript(copied, script(NEXT))
  expect(await rowsOf(copied)).toEqual(rows)
  expect(withoutVersion(await shapeOf(copied))).toEqual(withoutVersion(await shapeOf(altered)))
  expect(await query(copied, 'select * from backlog')).toEqual([])

  await runScript(copied, "update holdfast_work set note = 'kept'")
  const noted = await rowsOf(copied)
  await runScript(copied, script(NEXT))
  expect(await rowsOf(copied)).toEqual(noted)
})

it('loses no column of a later version, even in a tool that continues after an error', async () => {
  const url = await restore('0.1.0.sqlite.sql')
  await runScript(url, `${script(NEXT)} update holdfast_id_counter set note = 'kept'`)
  const before = [await shapeOf(url), await rowsOf(url)]
  const errors: string[] = []
  const file = openSqlite(url.slice('sqlite:'.length))
  for (const statement of scriptSql(store, migrations)) {
    try {
      file.exec(statement)
    } catch (error) {
      errors.push(String(error))
    }
  }
  file.close()
  expect(errors[0]).toContain('a later release of Holdfast has migrated these tables')
  expect([await shapeOf(url), await rowsOf(url)]).toEqual(before)
})

it('follows the script of the first release in an empty database', async () => {
  const first = readFileSync(new URL('versions/1.sqlite.sql', import.meta.url), 'utf8')
  const shapeAfter = (text: string) => {
    const file = openSqlite(':memory:')
    file.exec(text)
    const rows = file.prepare('select sql from sqlite_master order by name').all()
    file.close()
    return rows
  }
  expect(shapeAfter(`${first}${script(migrations)}`)).toEqual(shapeAfter(script(migrations)))
})
