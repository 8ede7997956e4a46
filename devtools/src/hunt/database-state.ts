/**
 * Reads and writes all rows and sequences of a database. Values use PostgreSQL's text format, which is exact
 * for every type.
 */

import { HoldfastError } from 'holdfast/internal'
import type { RawClient } from '../race/postgres/intercept-pg.ts'
import type { SqlCatalog } from '../sql/catalog.ts'

export interface TableState {
  readonly columns: readonly string[]
  readonly types: readonly string[]
  readonly rows: readonly (readonly (string | null)[])[]
}

/** A snapshot of a database. The names of tables, columns and sequences are already quoted for SQL. */
export interface DatabaseState {
  readonly tables: Readonly<Record<string, TableState>>
  readonly sequences: Readonly<Record<string, readonly [value: string, isCalled: boolean]>>
  /** A hash of columns, indexes, constraints, triggers, views, functions and the default isolation level. */
  readonly schema?: string
  /** The primary keys, foreign keys and other metadata. Snapshots in race files have neither `catalog` nor `schema`. */
  readonly catalog?: SqlCatalog
}

/** The latest snapshot of each table. Database snapshots share unchanged tables to save memory. */
export type TableCache = Map<string, { readonly version: string; readonly table: TableState }>

/** Limits the size of the database, because all snapshots are held in memory. */
const ROWS_MAX = 500_000

/**
 * Lists the application's tables and sequences. Migration history tables are excluded. The hunt does not undo
 * migrations, so it must not restore an older history.
 */
const OWN_RELATIONS = `
    select c.oid, c.relkind, format('%I.%I', n.nspname, c.relname) as name
    from pg_class c
    join pg_namespace n on n.oid = c.relnamespace
    where c.relkind in ('r', 'p', 'S')
      and n.nspname !~ '^(pg_|information_schema)'
      and c.relname !~*
        '^(_*(prisma|drizzle|knex|kysely|mikro_orm|typeorm|schema|pg)?_?migrations?(_lock)?(_id_seq|_index_seq)?)$'
      and lower(c.relname) not in ('sequelizemeta', 'flyway_schema_history')
      and not exists (
        select
        from pg_depend d
        where d.classid = 'pg_class'::regclass
          and d.objid = c.oid
          and d.deptype = 'e')`

/**
 * Returns a `Catalog` as JSON. `own` lists the application's relations, and `tables` adds the columns that can be
 * written. `parts` lists the definitions that can change the outcome of a race, and `schema` is their hash.
 */
const CATALOG = `
  with own as (${OWN_RELATIONS}),
  tables as (
    select name, json_agg(quote_ident(attname) order by attnum) as columns,
      json_agg(format_type(atttypid, atttypmod) order by attnum) as types
    from own
    join pg_attribute on attrelid = own.oid and attnum > 0 and not attisdropped and attgenerated = ''
    where relkind = 'r'
    group by name)
  select json_build_object(
    'tables', (select coalesce(json_agg(tables order by name), '[]') from tables),
    'sequences', (select coalesce(json_agg(name order by name), '[]') from own where relkind = 'S'),
    'schema', (select md5(string_agg(part, ';' order by part)) from (
      select tables::text as part from tables
      union all
      select pg_get_indexdef(indexrelid) from pg_index join own on own.oid = indrelid where indisunique
      union all
      select name || pg_get_constraintdef(c.oid) from pg_constraint c join own on own.oid = conrelid
      union all
      select pg_get_triggerdef(oid) from pg_trigger where not tgisinternal
      union all
      select pg_get_viewdef(oid) from pg_class where oid >= 16384 and relkind = 'v'
      union all
      select prosrc from pg_proc where oid >= 16384
      union all
      select current_setting('default_transaction_isolation')) parts))`

interface Catalog {
  readonly tables: readonly (Omit<TableState, 'rows'> & { readonly name: string })[]
  readonly sequences: readonly string[]
  readonly schema: string
}

/**
 * Settings that let rows be read and written back without loss. With `row_security = off`, a query fails instead of
 * silently omitting the rows that a row-level security policy hides.
 */
const EXACT = `set local row_security = off; set local datestyle = iso; set local extra_float_digits = 3;
set local standard_conforming_strings = on; set local jit = off`

/**
 * Reads one snapshot. The lock timeout is shorter than `deadlock_timeout`, so a deadlock aborts this read and
 * not the application's transaction.
 */
export async function readDatabaseState(
  client: RawClient,
  cache: TableCache,
  isInTransaction = false,
): Promise<DatabaseState> {
  const begin = isInTransaction ? 'savepoint holdfast' : 'begin isolation level repeatable read read only'
  await client.query(`${begin}; set local lock_timeout = 500; ${EXACT}`)
  try {
    const catalog = await json<Catalog>(client, CATALOG)
    // Each write changes the `ctid` or `xmin` of a row. So a table with the same count and hash need not be read again.
    const versions = await each<[number, string]>(
      client,
      catalog.tables.map(
        ({ name }) =>
          `select json_build_array(count(*), sum(hashtextextended(concat(tableoid, ctid, xmin), 0))::text)
          from only ${name}`,
      ),
    )
    if (versions.reduce((sum, [count]) => sum + count, 0) > ROWS_MAX)
      throw new HoldfastError('HUNT_FAILED', {
        reason: `the database has more than ${ROWS_MAX} rows: use a smaller database`,
      })
    const tables: Record<string, TableState> = {}
    for (const [at, { name, columns, types }] of catalog.tables.entries()) {
      const version = JSON.stringify([versions[at], columns, types])
      const known = cache.get(name)
      const table =
        known?.version === version
          ? known.table
          : {
              columns,
              types,
              rows: versions[at]?.[0] === 0 ? [] : await readTableRows(client, name, columns),
            }
      cache.set(name, { version, table })
      tables[name] = table
    }
    const sequences = await each<[string, [string, boolean]]>(
      client,
      catalog.sequences.map(
        (name) =>
          `select json_build_array(${literal(name)}, json_build_array(last_value::text, is_called))
          from ${name}`,
      ),
    )
    return { tables, sequences: Object.fromEntries(sequences), schema: catalog.schema }
  } finally {
    await client.query(isInTransaction ? 'rollback to holdfast; release holdfast' : 'rollback')
  }
}

/** Rewrites the tables that differ from `state`, in one transaction. Ignores tables that `state` lacks. */
export async function writeDatabaseState(
  client: RawClient,
  state: DatabaseState,
  cache: TableCache,
): Promise<void> {
  const present = await readDatabaseState(client, cache)
  try {
    await client.query(scriptOf(state, present))
  } catch (error) {
    await client.query('rollback')
    throw error
  }
}

/**
 * Returns the SQL that changes the database from `present` to `state`. New columns get their defaults. Pure.
 */
function scriptOf(state: DatabaseState, present: DatabaseState): string {
  const tables = Object.entries(state.tables).flatMap(([name, table]) => {
    const target = present.tables[name]
    const rows = JSON.stringify(table.rows)
    if (target === undefined || JSON.stringify(target.rows) === rows) return []
    const columns = table.columns.filter((column) => target.columns.includes(column))
    const values = columns.map(
      (column) => `(r->>${table.columns.indexOf(column)})::${target.types[target.columns.indexOf(column)]}`,
    )
    return [
      `delete from only ${name}`,
      `insert into ${name} (${columns.join(', ')}) overriding system value
      select ${values.join(', ')}
      from jsonb_array_elements(${literal(rows)}) r`,
    ]
  })
  const sequences = Object.entries(state.sequences)
    .filter(([name, value]) => String(present.sequences[name]) !== String(value))
    .map(([name, [value, isCalled]]) => `select setval(to_regclass(${literal(name)}), ${value}, ${isCalled})`)
  const begin = `begin; set local session_replication_role = replica; set local lock_timeout = 10000; ${EXACT}`
  return `${[begin, ...tables, ...sequences, 'commit'].join(';\n')};\n`
}

function readTableRows(
  client: RawClient,
  name: string,
  columns: readonly string[],
): Promise<TableState['rows']> {
  return json(
    client,
    `select json_agg(array[${columns.map((one) => `${one}::text`).join(', ')}]) from only ${name}`,
  )
}

function each<T>(client: RawClient, selects: readonly string[]): Promise<T[]> {
  return json(client, `select to_json(array[${selects.map((one) => `(${one})`).join(', ')}]::json[])`)
}

/**
 * Runs a query that returns JSON. The result is fetched as text, because the application may have replaced
 * the driver's parsers for other types.
 */
async function json<T>(client: RawClient, select: string): Promise<T> {
  return JSON.parse((await client.query(`select (${select})::text as value`)).rows[0].value)
}

/** Quotes a string literal. A query with several statements cannot use parameters. */
function literal(text: string): string {
  return `E'${text.replace(/['\\]/g, '$&$&')}'`
}

/** Returns `User` for `public."User"`. */
export function bareName(qualified: string): string {
  const [, quoted, plain = ''] = /\.(?:"((?:[^"]|"")*)"|([^."]*))$/.exec(qualified) ?? []
  return quoted?.replaceAll('""', '"') ?? plain
}

export function rowsOnlyIn(
  state: DatabaseState,
  other: DatabaseState,
  table: string,
): TableState['rows'][number][] {
  const [own = [], others = []] = [state.tables[table]?.rows, other.tables[table]?.rows]
  return own === others ? [] : minus(own, others)
}

/** Returns the items of `a` without those of `b`. Duplicates count: [x, x, y] minus [x] is [x, y]. */
export function minus<T>(a: readonly T[], b: readonly T[]): T[] {
  const left = new Map<string, number>()
  for (const key of b.map((one) => JSON.stringify(one))) left.set(key, (left.get(key) ?? 0) + 1)
  return a.filter((one) => {
    const key = JSON.stringify(one)
    const count = left.get(key) ?? 0
    left.set(key, count - 1)
    return count <= 0
  })
}

export function changedTables(a: DatabaseState, b: DatabaseState): string[] {
  return Object.keys(a.tables).filter(
    (name) => rowsOnlyIn(a, b, name).length + rowsOnlyIn(b, a, name).length > 0,
  )
}
