/** Reads the rows of all PostgreSQL tables after a run, for comparison with other runs. */

import type { SnapshotRow, Tables } from '../oracle/outcome.ts'
import { parseExactly } from '../oracle/value-tree.ts'
import type { RawClient } from './intercept-pg.ts'
import { prepared } from './pg-control-connection.ts'

/**
 * Tables with more rows than this are too slow to read after each run. The search reads only their changed
 * rows and a summary of the other rows.
 */
const LARGE = 1_000

interface CatalogTable {
  readonly name: string
  readonly partitioned: boolean
  /** The quoted primary key columns, or null if the table has no primary key. */
  readonly key: readonly string[] | null
}

/** Lists the tables and builds the query that reads them. A partitioned table is read through its parent. */
export async function findTables(control: RawClient): Promise<Tables> {
  const list = prepared(`
    select
      format('%I.%I', n.nspname, c.relname) as name,
      c.relkind = 'p' as partitioned,
      (
        select array_agg('x.' || quote_ident(a.attname))
        from pg_catalog.pg_index i
        join pg_catalog.pg_attribute a on a.attrelid = c.oid and a.attnum = any (i.indkey)
        where i.indrelid = c.oid
          and i.indisprimary
      ) as key
    from pg_catalog.pg_class c
    join pg_catalog.pg_namespace n on n.oid = c.relnamespace
    where c.relkind in ('r', 'p')
      and not c.relispartition
      and n.nspname !~ '^(pg_|information_schema)'
    order by 1`)
  const tables = (await control.query(list)).rows as CatalogTable[]
  const sizes = await sizesOf(control, tables)
  for (const [at, table] of tables.entries())
    if (sizes.has(table.name)) await rememberRows(control, table, at)
  return {
    statement: tables.map((table, at) => readQueryOf(table, at, sizes.get(table.name))).join(' union all '),

    large: sizes.size > 0,
  }
}

const ROW_HASH = 'pg_catalog.hashtextextended(row(x.*)::text, 0)'

/** Stores a hash of each row, to recognize updates that leave the values unchanged. */
async function rememberRows(control: RawClient, table: CatalogTable, at: number): Promise<void> {
  // Turn off JIT. The planner overestimates the cost of the reading query and would compile it in every run.
  await control.query(`set jit = off;
    create temporary table holdfast_seen_${at} as
      select ${ROW_HASH} as hash, count(*) as copies
      from ${fromOf(table)} x
      group by 1;
    create index on holdfast_seen_${at} (hash);
    analyze holdfast_seen_${at}`)
}

function readQueryOf(table: CatalogTable, at: number, size: string | undefined): string {
  const from = fromOf(table)
  const text = (value: string): string => `'${value.replaceAll("'", "''")}'`
  const all = `select ${text(table.name)} as t, to_jsonb(x.*)::text as r from ${from} x`
  if (size === undefined) return all
  const key = table.key === null ? 'row(x.*)' : `row(${table.key.join(', ')})`
  const seen = `select true from pg_temp.holdfast_seen_${at} seen where seen.hash = ${ROW_HASH} limit 1`
  const isExtra = table.key === null ? `(x.tableoid, x.ctid) in (${extraCopies(from, at)})` : 'false'
  const isChanged = `(${IS_NEW} and ((${seen}) is null or ${isExtra}))`
  const kept = `from ${from} x where not ${isChanged}`
  // For a large table, return the changed rows plus one summary row that counts the rest. If that count differs from
  // the original size, add a checksum of the keys, so that deleting row 1 differs from deleting row 2.
  return `${all} where ${isChanged} union all
    select ${text(`${table.name} (unchanged)`)}, json_build_object('rows', n, 'keys',
      case when n <> ${size} then (select sum(pg_catalog.hashtext(${key}::text)) ${kept}) end)::text
    from (select count(*) as n ${kept}) kept`
}

/** Returns a query for the duplicate rows that the tasks added to a table without a primary key. */
function extraCopies(from: string, at: number): string {
  return `select part, place from (
      select x.tableoid as part, x.ctid as place, ${ROW_HASH} as hash,
        row_number() over (partition by ${ROW_HASH} order by ${IS_NEW}, x.tableoid, x.ctid) as nth
      from ${from} x) numbered
    join pg_temp.holdfast_seen_${at} seen using (hash) where nth > copies`
}

/** Matches rows that were written after `setup`. `$1` is a transaction id from just after `setup`. */
const IS_NEW = 'pg_catalog.age(x.xmin) < pg_catalog.age($1::text::xid)'

function fromOf({ name, partitioned }: CatalogTable): string {
  return partitioned ? name : `only ${name}`
}

/** Returns the row counts of the large tables. */
async function sizesOf(
  control: RawClient,
  tables: readonly CatalogTable[],
): Promise<ReadonlyMap<string, string>> {
  if (tables.length === 0) return new Map()
  const counts = async (some: readonly CatalogTable[], count: (from: string) => string) =>
    (
      await control.query(
        some
          .map((table, at) => `select ${at} as at, (${count(fromOf(table))})::text as n`)
          .join(' union all '),
      )
    ).rows as { readonly at: number; readonly n: string }[]
  const found = await counts(
    tables,
    (from) => `select count(*) from (select from ${from} limit ${LARGE + 1}) first_rows`,
  )
  const large = found.filter(({ n }) => Number(n) > LARGE).map(({ at }) => tables[at] as CatalogTable)
  if (large.length === 0) return new Map()
  const whole = await counts(large, (from) => `select count(*) from ${from}`)
  return new Map(whole.map(({ at, n }) => [(large[at] as CatalogTable).name, n]))
}

/** Reads the rows. `mark` is a transaction id from just after `setup`. Only large tables need it. */
export async function readSnapshotRows(
  control: RawClient,
  tables: Tables,
  mark: string,
): Promise<readonly SnapshotRow[]> {
  if (tables.statement === '') return []
  const { rows } = await control.query(prepared(tables.statement, tables.large ? [mark] : []))
  return rows.map(({ t, r }) => ({ t, r: parseExactly(r) as SnapshotRow['r'] }))
}
