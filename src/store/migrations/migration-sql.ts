/**
 * The SQL of migrations. `migrate`, `holdfast migrate --print` and Python all run the same statements.
 *
 * On PostgreSQL, each version is one DO block that first reads the stored version. The block is therefore atomic
 * in any migration tool, and does nothing if it runs again.
 */
import { PRERELEASE_TABLES } from '../../core/errors/error-table.ts'
import { literal } from '../sql/sql.ts'
import type { Store } from '../store.ts'
import { isPrereleaseSql } from '../transaction/schema-check.ts'
import { endAutovacuumSql, tablesOf } from './autovacuum-sql.ts'
import { anchorSql, withCitusSettings } from './citus-sql.ts'
import { concurrentIndexOf } from './concurrent-index.ts'
import { LOCK_WAIT_MS, type Migration } from './migration.ts'
import { block, quotedName, withSchema } from './names.ts'
import { createSchema, revokeDefaultGrants } from './private-schema.ts'

/**
 * Serializes migrations, because concurrent CREATE TABLE IF NOT EXISTS statements can violate a unique index
 * of the catalog.
 */
const SERIALIZE = 'perform pg_advisory_xact_lock(7165063410257821)'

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
  const create = `create table if not exists ${quotedName(store, 'schema')} (id integer primary key,
    version integer not null, readable_from integer not null,
    store_id text not null default (${RANDOM_ID[store.dialect.name]}))`
  return store.dialect.name === 'sqlite'
    ? create
    : block([SERIALIZE, withCitusSettings([...createSchema(store), create])])
}

/** Returns the statements of one version's transaction. On SQLite, see also `hasAddedColumnSql`. */
export function versionSql(store: Store, migration: Migration): string[] {
  const { version, postgres, sqlite } = migration
  const record = recordVersionSql(store, migration)
  if (store.dialect.name === 'sqlite') return [...sqlite, record]
  const changes = postgres.map((text) => concurrentIndexOf(store, text)?.ifSmall ?? withSchema(store, text))
  const limitWait = `perform set_config('lock_timeout',
    greatest(1, ${LOCK_WAIT_MS} - date_part('epoch', clock_timestamp() - began) * 1000)::integer::text, true)`
  const body = [
    SERIALIZE,
    `if exists (select from ${quotedName(store, 'schema')} where version >= ${version}) then return; end if`,
    // The first version creates its tables, so they cannot be too old, and no vacuum can be running on them.
    ...(version === 1
      ? []
      : [
          `if ${isPrereleaseSql(store)} then raise ${literal(PRERELEASE_TABLES)}; end if`,
          endAutovacuumSql(tablesOf(changedRelations(store, postgres))),
        ]),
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

/** A statement changes the first object that it names. The tables in the body of a function are not locked. */
function changedRelations(store: Store, statements: readonly string[]): string[] {
  const names = statements.flatMap((statement) => /@schema@\."\w+"/.exec(statement)?.[0] ?? [])
  return [...new Set(names)].map((name) => withSchema(store, name))
}

export function recordVersionSql(store: Store, { version, readableFrom }: Migration): string {
  return `insert into ${quotedName(store, 'schema')} as stored (id, version, readable_from)
  values (1, ${version}, ${readableFrom})
  on conflict (id) do update set version = excluded.version, readable_from = excluded.readable_from
  where stored.version < excluded.version`
}

/** Returns the statements that follow the last version, even if the tables were up to date. */
export function finalSql(store: Store): string[] {
  return store.dialect.name === 'sqlite' ? [] : [anchorSql(store, LOCK_WAIT_MS)]
}
