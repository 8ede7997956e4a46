import { expect, it } from 'vitest'
import { EXEMPT_TABLES } from '../../../src/maintenance/import/import-store.ts'
import { prepareImport } from './importing.ts'

/** An integer that a JavaScript number cannot represent exactly. */
const LARGE = String(2n ** 60n + 1n)
const SAMPLES: Record<string, string> = {
  bigint: LARGE,
  integer: '1',
  smallint: '1',
  text: 'é "\\\n🙂',
  jsonb: `[${LARGE}]`,
}
/** Check constraints limit these columns. */
const SMALL = ['delay_ms', 'total_timeout_ms']

it('store import copies every column of every table exactly, except for tables that it deliberately skips', async () => {
  const { file, target, run } = await prepareImport()
  await target.hf.migrate()
  const columns = (await target.query(`
    select table_name as "table", column_name as name, data_type as type
    from information_schema.columns
    where table_schema = 'holdfast' and is_generated = 'NEVER'`)) as Record<
    'table' | 'name' | 'type',
    string
  >[]
  const inFile = await file.query(
    "select name from sqlite_master where type = 'table' and name glob 'holdfast_*'",
  )
  const all = new Set([...columns.map(({ table }) => table), ...inFile.map(({ name }) => String(name))])
  for (const name of EXEMPT_TABLES) expect(all.delete(`holdfast_${name}`), name).toBe(true)
  const columnsOf = (table: string) => columns.filter((column) => column.table === table)
  for (const table of all) {
    if (table === 'holdfast_schema') continue
    const own = columnsOf(table)
    const values = own.map(({ name, type }) => `'${SMALL.includes(name) ? 1 : SAMPLES[type]}'`)
    await file.query(`insert into ${table} (${own.map(({ name }) => name)}) values (${values})`)
  }

  const report = (await run()).json()
  expect(report).toMatchObject({ wasAlreadyImported: false, applicationTables: ['effect'] })
  expect(new Set(Object.keys(report.tables))).toEqual(all)
  for (const table of all) {
    const select = `select ${columnsOf(table).map(({ name }) => `cast(${name} as text) as "${name}"`)} from`
    expect(new Set(await target.query(`${select} holdfast.${table}`)), table).toEqual(
      new Set(await file.query(`${select} ${table}`)),
    )
  }
})
