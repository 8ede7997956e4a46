import { compileSql, type Sql, sql } from './sql/sql.ts'
import type { Store } from './store.ts'

/** Selects the `database` and the `schema` of the store's tables. For SQLite, these are the file and `main`. */
export function selectNames({ dialect, table }: Store): Sql {
  const database = sql.ident('database')
  const schema = sql.ident('schema')
  if (dialect.name === 'sqlite')
    return sql`select file as ${database}, name as ${schema} from pragma_database_list where name = 'main'`
  const [, given = null] = /^"(.*)"\."/.exec(compileSql(table('schema'), dialect).text) ?? []
  return sql`
    select
      cast(current_database() as text) as ${database},
      coalesce(
        cast(${given?.replaceAll('""', '"') ?? null} as text),
        cast(current_schema() as text)
      ) as ${schema}`
}
