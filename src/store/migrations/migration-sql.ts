/**
 * The SQL of migrations. `migrate`, `holdfast migrate --print` and Python all run the same statements.
 *
 * On PostgreSQL, each version is one DO block that first reads the stored version. The block is therefore atomic
 * in any migration tool, and does nothing if it runs again.
 */
import { literal } from '../sql/sql.ts'
import type { Store } from '../store.ts'
import { endAutovacuumSql, tablesOf } from './autovacuum-sql.ts'
import { anchorSql, withCitusSettings } from './citus-sql.ts'
import { buildDdl, type Ddl, type MigrationNames, namesOf, quoteBody } from './ddl.ts'
import { createSchema, revokeDefaultGrants } from './private-schema.ts'

/**
 * The change to one schema version. Versions count from 1 and are never edited once released.
 *
 * `readableFrom` lets old and new code run together during a deploy. For example,
 * `{ version: 3, readableFrom: 2 }` means that code for version 2 still works after migration 3. For a
 * breaking migration, set both fields to the same number.
 */
export interface Migration {
  readonly version: number
  readonly readableFrom: number
  /** These run in one transaction and block their tables, so they must not read or rewrite rows. */
  readonly statements: Ddl
  /** These run after the transactions of all versions. The code must be correct without them. */
  readonly outside?: (names: MigrationNames) => readonly OutsideStep[]
}

/** Slow work that PostgreSQL does outside a transaction. It can be killed at any time, and run again. */
export interface OutsideStep {
  readonly name: string
  /**
   * An SQL condition that is true once the step is done. It reads the catalog instead of a separate record,
   * which a killed migration could leave out of date.
   */
  readonly isDone: string
  readonly statements: readonly string[]
  /** The SQL that performs this step inside a transaction, for a database that has only one writer. */
  readonly blocking: string
}

/**
 * The total wait for the locks of one version. Writers queue behind a waiting migration for this long. It is below
 * PostgreSQL's `deadlock_timeout`, so the migration gives up before a writer can become the victim of a deadlock.
 */
export const LOCK_WAIT_MS = 900

/**
 * Serializes migrations, because concurrent CREATE TABLE IF NOT EXISTS statements can violate a unique index
 * of the catalog.
 */
const SERIALIZE = 'perform pg_advisory_xact_lock(7165063410257821)'

/** Builds an index without blocking writers. `definition` is the text after the table, such as `(topic)`. */
export function concurrentIndex(
  { table, index, nameOf }: MigrationNames,
  { name, on, definition }: Readonly<Record<'name' | 'on' | 'definition', string>>,
): OutsideStep {
  const isValid = `(select indisvalid from pg_index where indexrelid = to_regclass(${literal(nameOf(name))}))`
  const rest = `if not exists ${index(name)} on ${table(on)} ${definition}`
  const isBuilding = `exists (select from pg_locks join pg_stat_activity using (pid)
  where relation = to_regclass(${literal(table(on))}) and datname = current_database()
    and mode = 'ShareUpdateExclusiveLock' and usesysid is not null)`
  // Drops the invalid index that a killed build has left. A running build has an invalid index too, but still
  // holds its lock on the table. That build waits for this transaction, so waiting for its lock would
  // deadlock. `isBuilding` distinguishes a build from autovacuum by `usesysid`, which is null for autovacuum.
  const dropInvalid = block([
    `if ${isValid} is not false then return; end if`,
    `if not ${isBuilding} then ${endAutovacuumSql(tablesOf([table(on)]))}; end if`,
    `lock table ${table(on)} in share update exclusive mode nowait`,
    `set local lock_timeout = ${LOCK_WAIT_MS}`,
    `if not ${isValid} then drop index ${nameOf(name)}; end if`,
  ])
  return {
    name: `index ${name}`,
    isDone: `${isValid} is true`,
    statements: [dropInvalid, `create index concurrently ${rest}`],
    blocking: `create index ${rest}`,
  }
}

const RANDOM_ID = {
  postgres: "replace(gen_random_uuid()::text, '-', '')",
  sqlite: 'lower(hex(randomblob(16)))',
}

/**
 * Creates the schema and the table that stores the schema version. Other migrations then wait until this
 * transaction ends.
 *
 * `store_id` identifies the store to brokers. It is stored in an ordinary row, so every replica, backup and
 * copy of the store has the same value.
 */
export function preludeSql(store: Store): string {
  const create = `create table if not exists ${namesOf(store).table('schema')} (id integer primary key,
    version integer not null, readable_from integer not null,
    store_id text not null default (${RANDOM_ID[store.dialect.name]}))`
  return store.dialect.name === 'sqlite'
    ? create
    : block([SERIALIZE, withCitusSettings([...createSchema(store), create])])
}

/** Returns the statements of one version's transaction. */
export function versionSql(store: Store, migration: Migration): string[] {
  const { version, statements, outside } = migration
  const names = namesOf(store)
  const named = new Set<string>()
  const noting = (name: string): string => {
    named.add(names.nameOf(name))
    return names.nameOf(name)
  }
  const changes = buildDdl(store, statements, { ...names, table: noting, nameOf: noting })
  const record = recordVersionSql(store, migration)
  if (store.dialect.name === 'sqlite')
    return [
      // SQLite has no conditional blocks, so add IF NOT EXISTS to make the statements safe to repeat.
      ...changes.map((text) => text.replace(/^create (table|trigger|(unique )?index)/, '$& if not exists')),
      ...(outside?.(names) ?? []).map((step) => step.blocking),
      record,
    ]
  const limitWait = `perform set_config('lock_timeout',
    greatest(1, ${LOCK_WAIT_MS} - date_part('epoch', clock_timestamp() - began) * 1000)::integer::text, true)`
  const body = [
    SERIALIZE,
    `if exists (select from ${names.table('schema')} where version >= ${version}) then return; end if`,
    // The first version creates its tables, so no vacuum can be running on them.
    ...(version === 1 ? [] : [endAutovacuumSql(tablesOf([...named]))]),
    'began := clock_timestamp()',
    withCitusSettings(
      version === 1
        ? [limitWait, ...changes, ...revokeDefaultGrants(store)]
        : changes.flatMap((change) => [limitWait, change]),
    ),
    record,
    "perform set_config('lock_timeout', former_timeout, true)",
  ]
  return [block(body, "declare began timestamptz; former_timeout text := current_setting('lock_timeout');\n")]
}

export function recordVersionSql(store: Store, { version, readableFrom }: Migration): string {
  return `insert into ${namesOf(store).table('schema')} as stored (id, version, readable_from)
  values (1, ${version}, ${readableFrom})
  on conflict (id) do update set version = excluded.version, readable_from = excluded.readable_from
  where stored.version < excluded.version`
}

/** Returns the names of the tables that the migrations use, without their prefix, in the order of their first use. */
export function tableNames(store: Store, migrations: readonly Migration[]): string[] {
  const names = namesOf(store)
  const used = new Set<string>()
  const table = (name: string): string => {
    used.add(name)
    return names.table(name)
  }
  for (const { statements } of migrations) buildDdl(store, statements, { ...names, table })
  return [...used]
}

/** Returns the statements that follow the last version, even if the tables were up to date. */
export function finalSql(store: Store): string[] {
  return store.dialect.name === 'sqlite' ? [] : [anchorSql(store, LOCK_WAIT_MS)]
}

export function outsideSteps(store: Store, migrations: readonly Migration[]): OutsideStep[] {
  if (store.dialect.name === 'sqlite') return []
  return migrations.flatMap(({ outside }) => outside?.(namesOf(store)) ?? [])
}

/** Returns the script for a team's own migration tool. Does not access the database. */
export function printMigrations(store: Store, migrations: readonly Migration[], isOutside = false): string {
  const statements = isOutside
    ? outsideSteps(store, migrations).flatMap((step) => step.statements)
    : [
        preludeSql(store),
        ...migrations.flatMap((migration) => versionSql(store, migration)),
        ...finalSql(store),
      ]
  // drizzle-kit splits a file into statements at this marker. The script contains no BEGIN or COMMIT, because
  // they would end the migration tool's own transaction.
  return statements.map((statement) => `${statement};\n`).join('--> statement-breakpoint\n')
}

function block(statements: readonly string[], declarations = ''): string {
  return `do ${quoteBody(`${declarations}begin\n${statements.join(';\n')};\nend`)}`
}
