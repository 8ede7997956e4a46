import { quoteName } from '../../core/quote-name.ts'
import type { SqliteDatabaseLike } from '../../store/sqlite/sqlite-client.ts'
import type { CreatedIds } from '../id-places.ts'
import type { SnapshotRow, Tables } from '../outcome.ts'

/** Lists the ordinary tables with their generated id columns and foreign keys. */
export function findSqliteTables(db: SqliteDatabaseLike): Tables {
  const names = (
    db
      .prepare(
        `select name from sqlite_master where type = 'table' and name not like 'sqlite\\_%' escape '\\' and sql not like 'create virtual%'
         order by name`,
      )
      .all() as { name: string }[]
  ).map(({ name }) => name)
  const own = new Map(names.map((name) => [name, rowidAliasOf(db, name)]))
  const generating = names.filter((name) => (own.get(name)?.length ?? 0) > 0)
  return {
    statement: names.join('\n'),
    ids: names.map((name) => {
      const keys = db.prepare('select "from" as "column", "table" from pragma_foreign_key_list(?)').all(name)
      const declared = keys as { column: string; table: string }[]
      const hasRowid =
        db.prepare(`select 1 from pragma_table_list(?) where schema = 'main' and not wr`).all(name).length > 0
      return {
        name,
        hasRowid,
        own: own.get(name) ?? [],
        refs: declared.filter(({ table }) => generating.includes(table)),
      }
    }),
  }
}

/** Returns the table's INTEGER PRIMARY KEY column, if any. SQLite generates the values of this column. */
export function rowidAliasOf(db: SqliteDatabaseLike, table: string): string[] {
  // Every other kind of primary key has an index.
  const keys = db
    .prepare(`select name from pragma_table_info(?, 'main')
       where pk and not exists (select 1 from pragma_index_list(?, 'main') where origin = 'pk')`)
    .all(table, table) as { name: string }[]
  return keys.map(({ name }) => name)
}

export function readSqliteRows(db: SqliteDatabaseLike, tables: Tables): SnapshotRow[] {
  return tables.ids.flatMap(({ name }) => {
    const statement = db.prepare(`select * from ${quoteName(name)}`)
    statement.safeIntegers?.(true)
    statement.setReadBigInts?.(true)
    return statement.all().map((row) => ({
      t: name,
      r: Object.fromEntries(
        Object.entries(row as object).map(([column, value]) => [column, comparable(value)]),
      ),
    }))
  })
}

/** Records the existing rowids. The returned function reads the rowids that were added after this call. */
export function watchRowids(db: SqliteDatabaseLike, tables: Tables): () => CreatedIds {
  const read = (name: string): string[] => {
    const [row] = db.prepare(`select group_concat(_rowid_) as ids from ${quoteName(name)}`).all()
    return (row as { ids: string | null }).ids?.split(',') ?? []
  }
  const before = tables.ids
    .filter(({ hasRowid }) => hasRowid)
    .map(({ name }) => ({ name, old: new Set(read(name)) }))
  return () =>
    new Map(
      before
        .map(({ name, old }) => [name, new Set(read(name).filter((id) => !old.has(id)))] as const)
        .filter(([, ids]) => ids.size > 0),
    )
}

/** Converts bigints and blobs to values that JSON can represent. */
function comparable(value: unknown): unknown {
  if (typeof value === 'bigint') return Number.isSafeInteger(Number(value)) ? Number(value) : `${value}`
  return value instanceof Uint8Array ? Buffer.from(value).toString('hex') : value
}
