/** The script for a team's own migration tool. It upgrades any version, and changes nothing if it runs again. */

import { PRERELEASE_TABLES } from '../../core/errors/error-table.ts'
import type { Store } from '../store.ts'
import { isPrereleaseSql } from '../transaction/schema-check.ts'
import { concurrentIndexes } from './concurrent-index.ts'
import type { Migration } from './migration.ts'
import { finalSql, preludeSql, recordVersionSql, versionSql } from './migration-sql.ts'
import { withCopiedTables } from './sqlite-columns.ts'

/** Does not access the database. */
export function printMigrations(store: Store, migrations: readonly Migration[], isOutside = false): string {
  const statements = isOutside
    ? concurrentIndexes(store, migrations).flatMap((index) => index.statements)
    : scriptSql(store, migrations)
  // drizzle-kit splits a file into statements at this marker.
  return statements.map((statement) => `${statement};\n`).join('--> statement-breakpoint\n')
}

/** The script contains no BEGIN or COMMIT, because they would end the migration tool's own transaction. */
export function scriptSql(store: Store, migrations: readonly Migration[]): string[] {
  if (store.dialect.name === 'sqlite') return sqliteScript(store, migrations)
  return [
    preludeSql(store),
    ...migrations.flatMap((migration) => versionSql(store, migration)),
    ...finalSql(store),
  ]
}

/**
 * The savepoint makes the script atomic, even in a tool that opens no transaction. Outside a trigger, only a
 * constraint can raise an error, so the constraints' names are the messages. The `sqlite3` shell continues after
 * an error, so the script looks again at its end whether the check has passed, and otherwise rolls back.
 */
function sqliteScript(store: Store, migrations: readonly Migration[]): string[] {
  const { statements, isKnown } = withCopiedTables(migrations.flatMap(({ sqlite }) => sqlite))
  const { quoteName } = store.dialect
  return [
    'savepoint holdfast_migration',
    `create temp table holdfast_check (
  is_released constraint ${quoteName(PRERELEASE_TABLES)} check (is_released),
  is_known constraint "a later release of Holdfast has migrated these tables; use its SQL" check (is_known),
  has_passed constraint "nothing was changed" check (has_passed)
)`,
    `insert into holdfast_check (is_released, is_known)\nselect not (${isPrereleaseSql(store)}),\n  ${isKnown}`,
    preludeSql(store),
    ...statements,
    ...migrations.map((migration) => recordVersionSql(store, migration)),
    'insert or rollback into holdfast_check (has_passed) select count(*) from holdfast_check',
    'drop table holdfast_check',
    'release holdfast_migration',
  ]
}
