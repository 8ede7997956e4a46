/** Copies one table from SQLite to PostgreSQL. The columns come from the catalogs, so a migration needs no change here. */

import { failpoint } from '../../core/diagnostics/failpoint.ts'
import { quotedName } from '../../store/migrations/names.ts'
import { type Sql, sql } from '../../store/sql/sql.ts'
import type { Store, Transaction } from '../../store/store.ts'

const PAGE_MAX_ROWS = 2_000
const PAGE_MAX_BYTES = 1_000_000

export interface SourceTable {
  /** The name without its prefix. */
  readonly name: string
  /** The columns that are not generated. */
  readonly columns: readonly string[]
  /** The columns by which SQLite stores the rows. Copying in this order keeps the order of work that was started together. */
  readonly key: readonly string[]
}

export async function describeSource(file: Store, name: string): Promise<SourceTable> {
  const rows = await file.read<{ name: string; pk: unknown; without_rowid: unknown }>(sql`
    select c.name, c.pk, t.wr as without_rowid
    from pragma_table_list as t, pragma_table_info(t.name) as c
    where t.name = ${file.tableName(name)}
    order by c.pk, c.cid`)
  const primaryKey = rows.filter(({ pk }) => Number(pk) > 0).map((row) => row.name)
  return {
    name,
    columns: rows.map((row) => row.name),
    key: Number(rows[0]?.without_rowid) ? primaryKey : ['rowid'],
  }
}

/** Returns the type of each column in PostgreSQL that is not generated. */
export async function readTargetTypes(tx: Transaction, name: string): Promise<Map<string, string>> {
  const rows = await tx.query<{ name: string; type: string }>(sql`
    select attname::text as name, format_type(atttypid, atttypmod) as type
    from pg_attribute
    where attrelid = to_regclass(${quotedName(tx.store, name)})
      and attnum > 0
      and not attisdropped
      and attgenerated = ''`)
  return new Map(rows.map((row) => [row.name, row.type]))
}

/** Calls `onPage` with the number of rows in each page that it has inserted. */
export async function copyTable(
  file: Store,
  tx: Transaction,
  table: SourceTable,
  onPage: (rows: number) => void,
): Promise<void> {
  const types = await readTargetTypes(tx, table.name)
  const values = table.columns.map((column, i) => {
    const type = types.get(column)
    // Cast through `numeric`, because SQLite can store a fraction, such as a delay of 0.5 ms, in an integer
    // column. Unlike a float, `numeric` keeps large integers exact.
    return sql.raw(`(value ->> ${i})::${type === 'bigint' ? 'numeric::bigint' : type}`)
  })
  for await (const rows of readPages(file, table)) {
    await tx.execute(sql`
      insert into ${tx.store.table(table.name)} (${listOf(table.columns)})
      select ${sql.join(values, ', ')}
      from jsonb_array_elements(${`[${rows.join()}]`}::text::jsonb)`)
    onPage(rows.length)
    await failpoint('store.import.copying')
  }
}

/**
 * Reads a table in pages, using keyset pagination. Each row is a JSON array of strings, so that JavaScript
 * does not round large integers. The sizes of the rows are queried before each page is read, because a single
 * row can be several megabytes.
 */
async function* readPages(file: Store, { name, columns, key }: SourceTable): AsyncGenerator<string[]> {
  const asJson = (names: readonly string[]) =>
    sql`json_array(${listOf(names, (column) => sql`cast(${column} as text)`)})`
  const size = listOf(columns, (column) => sql`coalesce(length(cast(${column} as blob)), 0)`, ' + ')
  let isUnread = sql`true`
  let limit = PAGE_MAX_ROWS
  for (;;) {
    const unread = sql`from ${file.table(name)} where ${isUnread} order by ${listOf(key)}`
    const sizes = await file.read<{ bytes: unknown }>(sql`select ${size} as bytes ${unread} limit ${limit}`)
    const page = await file.read<{ row_key: string; row_values: string }>(
      sql`select ${asJson(key)} as row_key, ${asJson(columns)} as row_values ${unread} limit ${rowsThatFit(sizes)}`,
    )
    const last = page.at(-1)
    if (last === undefined) return
    yield page.map((row) => row.row_values)
    const lastKey = (JSON.parse(last.row_key) as string[]).map((value) => sql`${value}`)
    isUnread = sql`(${listOf(key)}) > (${sql.join(lastKey, ', ')})`
    // Adapt the limit to the page size. Otherwise large rows that do not fit yet would be measured again for
    // every page.
    limit = Math.min(PAGE_MAX_ROWS, 2 * page.length)
  }
}

function rowsThatFit(sizes: readonly { bytes: unknown }[]): number {
  let total = 0
  for (const [i, { bytes }] of sizes.entries()) {
    total += Number(bytes)
    if (total >= PAGE_MAX_BYTES) return i + 1
  }
  return sizes.length
}

/** Returns true if a row has a NUL character, which SQLite can store in a text and PostgreSQL cannot. */
export async function hasNulCharacter(tx: Transaction, { name, columns }: SourceTable): Promise<boolean> {
  const hasNul = listOf(columns, (column) => sql`instr(cast(${column} as blob), x'00')`, ' or ')
  return (await tx.query(sql`select 1 from ${tx.store.table(name)} where ${hasNul} limit 1`)).length > 0
}

export async function countRows(tx: Transaction, name: string): Promise<number> {
  const [row] = await tx.query(sql`select count(*) as n from ${tx.store.table(name)}`)
  return Number(row?.n)
}

function listOf(columns: readonly string[], expression = (column: Sql) => column, separator = ', '): Sql {
  return sql.join(
    columns.map((column) => expression(sql.ident(column))),
    separator,
  )
}
