import { migrations } from '../migrations/index.ts'
import { tableNames } from '../store/migrations/migration.ts'
import { quotedName } from '../store/migrations/names.ts'
import { sql } from '../store/sql/sql.ts'
import type { Store } from '../store/store.ts'
import { tablesOf } from '../store/transaction/citus-placement.ts'
import { findSchemaVersion } from '../store/transaction/schema-check.ts'

/** Describes the tables that were installed but no longer exist, for example after an incomplete restore. */
export async function findDroppedTables(store: Store): Promise<string[]> {
  // Tables of another version may have other names.
  if ((await findSchemaVersion(store)).state !== 'current') return []
  return (await missingTables(store, tableNames(store, migrations))).map(
    (name) => `${name} is missing, although the database was migrated`,
  )
}

/** Reports tables that look empty to this role, because they have row-level security but no policy. */
export async function findHiddenTables(store: Store): Promise<string[]> {
  if (store.dialect.name !== 'postgres') return []
  const hidden = await store.read(sql`
    select 1 as found
    from ${sql.raw(tablesOf(store))}
      and row_security_active(c.oid)
      and not exists (select from pg_policy where polrelid = c.oid)`)
  if (hidden.length === 0) return []
  return [`row-level security hides all rows of ${hidden.length} of Holdfast's tables; run "holdfast doctor"`]
}

/** Checks which of the tables do not exist, and returns their names with the prefix. */
async function missingTables(store: Store, names: readonly string[]): Promise<string[]> {
  if (store.dialect.name === 'sqlite') {
    const rows = await store.read<{ name: string }>("select name from sqlite_master where type = 'table'")
    const present = new Set(rows.map((row) => row.name))
    return names.map((name) => store.tableName(name)).filter((name) => !present.has(name))
  }
  const quoted = names.map((name) => quotedName(store, name))
  const rows = await store.read<{ at: number }>(sql`
    select at::integer as at
    from unnest(${quoted}::text[]) with ordinality as t (name, at)
    where to_regclass(name) is null`)
  return rows.map(({ at }) => store.tableName(names[Number(at) - 1] as string))
}
