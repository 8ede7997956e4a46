/**
 * Builds an index on PostgreSQL without blocking writers. That is only possible outside a transaction, so it
 * happens after all versions are applied, and the code must be correct without the index. The build can be killed
 * at any time, and run again.
 */

import { literal } from '../sql/sql.ts'
import type { Store } from '../store.ts'
import { endAutovacuumSql, tablesOf } from './autovacuum-sql.ts'
import { LOCK_WAIT_MS, type Migration } from './migration.ts'
import { block, quotedName, withSchema } from './names.ts'

export interface ConcurrentIndex {
  /** Such as `index outbox_topic`. */
  readonly name: string
  /**
   * An SQL condition that is true once the index is usable. It reads the catalog instead of a separate record,
   * which a killed migration could leave out of date.
   */
  readonly isDone: string
  /** Run these one at a time. */
  readonly statements: readonly string[]
  /** Builds the index inside a transaction. */
  readonly blocking: string
  /**
   * The same in PL/pgSQL, if that takes only a moment. A new or small store is then complete after its transaction,
   * whichever tool migrates it.
   */
  readonly ifSmall: string
}

const SMALL_TABLE_BYTES = 1_048_576

export function concurrentIndexes(store: Store, migrations: readonly Migration[]): ConcurrentIndex[] {
  return migrations
    .flatMap((migration) => migration[store.dialect.name])
    .flatMap((statement) => concurrentIndexOf(store, statement) ?? [])
}

/** Returns undefined unless this statement of a migration is a `create index concurrently`. */
export function concurrentIndexOf(store: Store, statement: string): ConcurrentIndex | undefined {
  const [, name, on] =
    /^create index concurrently if not exists "holdfast_(\w+)"\s+on @schema@\."holdfast_(\w+)"/.exec(
      statement,
    ) ?? []
  if (name === undefined || on === undefined) return undefined
  const [index, table] = [quotedName(store, name), quotedName(store, on)]
  const isValid = `(select indisvalid from pg_index where indexrelid = to_regclass(${literal(index)}))`
  const isBuilding = `exists (select from pg_locks join pg_stat_activity using (pid)
  where relation = to_regclass(${literal(table)}) and datname = current_database()
    and mode = 'ShareUpdateExclusiveLock' and usesysid is not null)`
  // Drops the invalid index that a killed build has left. A running build has an invalid index too, but still
  // holds its lock on the table. That build waits for this transaction, so waiting for its lock would
  // deadlock. `isBuilding` distinguishes a build from autovacuum by `usesysid`, which is null for autovacuum.
  const dropInvalid = block([
    `if ${isValid} is not false then return; end if`,
    `if not ${isBuilding} then ${endAutovacuumSql(tablesOf([table]))}; end if`,
    `lock table ${table} in share update exclusive mode nowait`,
    `set local lock_timeout = ${LOCK_WAIT_MS}`,
    `if not ${isValid} then drop index ${index}; end if`,
  ])
  const blocking = withSchema(store, statement.replace(' concurrently', ''))
  return {
    name: `index ${name}`,
    isDone: `${isValid} is true`,
    statements: [dropInvalid, withSchema(store, statement)],
    blocking,
    ifSmall: `if pg_relation_size(${literal(table)}) <= ${SMALL_TABLE_BYTES} then\n${blocking};\nend if`,
  }
}
