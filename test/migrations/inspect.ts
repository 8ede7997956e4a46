/** Looks at a store from outside, with the driver alone. */
import pg from 'pg'
import { openSqlite } from '#support/sqlite'

type Row = Record<string, unknown>

export const isSqlite = (url: string): boolean => url.startsWith('sqlite:')

export async function query(url: string, text: string): Promise<Row[]> {
  if (isSqlite(url)) return withFile(url, (file) => file.prepare(text).all() as Row[])
  const client = new pg.Client(url)
  await client.connect()
  try {
    return (await client.query(text)).rows
  } finally {
    await client.end()
  }
}

export async function runScript(url: string, script: string): Promise<void> {
  await (isSqlite(url) ? withFile(url, (file) => file.exec(script)) : query(url, script))
}

function withFile<T>(url: string, use: (file: ReturnType<typeof openSqlite>) => T): T {
  const file = openSqlite(url.slice('sqlite:'.length))
  try {
    return use(file)
  } finally {
    file.close()
  }
}

const SQLITE_SHAPE = `
  select concat_ws(' ', t.name, c.name, c.type, c."notnull", c.dflt_value, c.pk, c.hidden) as line
  from sqlite_master as t, pragma_table_xinfo(t.name) as c
  where t.type = 'table' and t.name like 'holdfast%'
  union all select sql from sqlite_master where type in ('index', 'trigger') and name like 'holdfast%'
  union all select concat_ws(' ', 'version', version, readable_from) from holdfast_schema`

const POSTGRES_SHAPE = `
  select concat_ws(' ', table_name, column_name, data_type, is_nullable, column_default, generation_expression) as line
  from information_schema.columns where table_schema = 'holdfast'
  union all select concat_ws(' ', relname, reloptions) from pg_class where relnamespace = 'holdfast'::regnamespace
  union all select concat_ws(' ', pg_get_indexdef(indexrelid), indisvalid)
  from pg_index where indexrelid::regclass::text like 'holdfast.%'
  union all select pg_get_constraintdef(oid) from pg_constraint where connamespace = 'holdfast'::regnamespace
  union all select pg_get_functiondef(oid) from pg_proc where pronamespace = 'holdfast'::regnamespace
  union all select pg_get_triggerdef(oid) from pg_trigger where not tgisinternal
  union all select concat_ws(' ', 'version', version, readable_from) from holdfast.holdfast_schema`

/** Describes Holdfast's tables, indexes, functions and triggers, and their version. */
export async function shapeOf(url: string): Promise<string[]> {
  const rows = await query(url, isSqlite(url) ? SQLITE_SHAPE : POSTGRES_SHAPE)
  return rows.map(({ line }) => String(line)).sort()
}

/** Returns all rows of all tables except the schema version. It omits nulls, so that a new column changes nothing. */
export async function rowsOf(url: string): Promise<string[]> {
  const tables = await query(
    url,
    isSqlite(url)
      ? "select name from sqlite_master where type = 'table'"
      : "select schemaname || '.' || tablename as name from pg_tables where schemaname in ('holdfast', 'public')",
  )
  const all = tables.map(({ name }) => String(name)).filter((name) => !name.endsWith('holdfast_schema'))
  const lines: string[] = []
  for (const name of all)
    for (const row of await query(url, `select * from ${name}`))
      lines.push(
        `${name} ${JSON.stringify(row, (_, value) => (typeof value === 'bigint' ? `${value}` : (value ?? undefined)))}`,
      )
  return lines.sort()
}
