/**
 * Runs migrations and checks which revision a database has.
 *
 * The migrations themselves are in the `tables.ts` of each capability, for example
 * `src/messaging/outbox/tables.ts`. To add a column, append an entry to the `migrations` array there, and
 * never edit an existing entry:
 *
 *     {
 *       revision: 2,
 *       readableFrom: 1, // older code still works, because the column is nullable
 *       statements: {
 *         postgres: ({ table }) => [`alter table ${table('outbox')} add column note text`],
 *         sqlite: ({ table }) => [`alter table ${table('outbox')} add column note text`],
 *       },
 *     }
 *
 * docs/contributing/migrations.md lists the tests and documentation to update.
 */

import { HoldfastError, isHoldfastError } from '../../core/errors/errors.ts'
import type { DialectName } from '../sql/dialect.ts'
import { type Sql, sql } from '../sql/sql.ts'
import type { Store, Transaction } from '../store.ts'
import { createSchema, revokeDefaultGrants } from './private-schema.ts'

/**
 * The tables of one capability. Revisions count from 1 and are never edited once released.
 *
 * `readableFrom` lets old and new code run together during a deploy. For example,
 * `{ revision: 3, readableFrom: 2 }` means that code for revision 2 still works after migration 3. For a
 * breaking migration, set both fields to the same number.
 */
export interface TableSet {
  readonly capability: string
  readonly migrations: readonly Migration[]
  /** Other table sets that `migrate` installs together with this set. */
  readonly needs?: readonly TableSet[]
}

export interface Migration {
  readonly revision: number
  readonly readableFrom: number
  /** The statements for each database. `table` and `index` apply the schema and the prefix. */
  readonly statements: Readonly<Record<DialectName, (names: MigrationNames) => readonly string[]>>
}

export interface MigrationNames {
  /** Returns the quoted table name with its schema, such as `"audit"."holdfast_outbox"`. */
  table(name: string): string
  /** Like `table`, for a function or a table of another set. */
  nameOf(name: string): string
  /** Returns the quoted index name without a schema. PostgreSQL always uses the schema of the table. */
  index(name: string): string
}

/** One step that `migrate` took or would take. */
export interface MigrationStep {
  readonly capability: string
  readonly revision: number
  readonly statements: readonly string[]
}

/**
 * Migrates the tables of each set to the newest revision, all in one transaction.
 *
 * Many processes can call this concurrently: one migrates, and the others wait for it. This is the only
 * function that needs the privilege to create tables. It accepts tables of a newer revision if they are
 * compatible.
 * @throws SCHEMA_REVISION if the tables are too new for this code
 */
export async function migrate(
  store: Store,
  sets: readonly TableSet[],
  { signal }: { readonly signal?: AbortSignal | undefined } = {},
): Promise<MigrationStep[]> {
  return store.transaction(
    async (tx) => {
      await lockSchema(tx)
      for (const statement of revisionTable(store)) await tx.execute(statement)
      const isFirst =
        (await tx.query(sql`select 1 as found from ${store.table('revision')} limit 1`)).length === 0
      const steps: MigrationStep[] = []
      for (const set of withNeeded(sets)) {
        const { found, readableFrom } = await readRevision(tx, set.capability)
        assertReadable(set, found, readableFrom)
        for (const step of planMigration(store, set, found)) {
          for (const statement of step.statements) await tx.execute(statement)
          await writeRevision(tx, set, step.revision)
          steps.push(step)
        }
      }
      if (isFirst) for (const statement of revokeDefaultGrants(store)) await tx.execute(statement)
      return steps
    },
    // Another process might migrate while we wait for the schema lock. At a higher isolation level, we would
    // not see its changes.
    { isolation: 'read-committed', ...(signal && { signal }) },
  )
}

/** Returns the sets and their dependencies, without duplicates. */
function withNeeded(sets: readonly TableSet[]): TableSet[] {
  return [...new Set([...sets, ...sets.flatMap((set) => set.needs ?? [])])]
}

/** Returns the steps that migrate `set` from revision `found` to the newest. Does not access the database. */
export function planMigration(
  store: Pick<Store, 'dialect' | 'table' | 'tableName'>,
  set: TableSet,
  found: number,
): MigrationStep[] {
  const names: MigrationNames = {
    table: (name) => printName(store, store.table(name)),
    nameOf: (name) => printName(store, store.table(name)),
    index: (name) => store.dialect.quoteName(store.tableName(name)),
  }
  const { name } = store.dialect
  return set.migrations
    .filter((m) => m.revision > found)
    .map((m) => ({ capability: set.capability, revision: m.revision, statements: m.statements[name](names) }))
}

/** Returns the statements that `migrate` would run on an empty database, for `holdfast migrate --print`. */
export function printMigrations(store: Store, sets: readonly TableSet[]): string[] {
  return [
    ...revisionTable(store),
    ...withNeeded(sets).flatMap((set) => upgradeStatements(store, set, 0)),
    ...revokeDefaultGrants(store),
  ]
}

/**
 * Returns the statements that `migrate` would run on this database, including updates of the revision table.
 * The list is empty if the tables are up to date. Changes nothing. Run the statements in one transaction.
 * @throws SCHEMA_REVISION if the tables are newer than this code can read
 */
export async function diffMigrations(store: Store, sets: readonly TableSet[]): Promise<string[]> {
  const statements: string[] = []
  for (const set of withNeeded(sets)) {
    const revision = await store
      .transaction((tx) => readRevision(tx, set.capability), { readOnly: true })
      .catch((error: unknown) => {
        if (isHoldfastError(error, 'SCHEMA_REVISION')) return undefined // the table of revisions does not exist
        throw error
      })
    if (revision === undefined) return printMigrations(store, sets)
    assertReadable(set, revision.found, revision.readableFrom)
    statements.push(...upgradeStatements(store, set, revision.found))
  }
  return statements
}

/** Returns SQL without parameters that upgrades `set` from revision `found` and records the new revision. */
function upgradeStatements(store: Store, set: TableSet, found: number): string[] {
  const { revision, readableFrom } = newest(set)
  if (found >= revision) return []
  const table = printName(store, store.table('revision'))
  const capability = `'${set.capability.replaceAll("'", "''")}'`
  return [
    ...planMigration(store, set, found).flatMap((step) => step.statements),
    found === 0
      ? `insert into ${table} (capability, revision, readable_from) values (${capability}, ${revision}, ${readableFrom})`
      : `update ${table} set revision = ${revision}, readable_from = ${readableFrom} where capability = ${capability}`,
  ]
}

/**
 * Checks that this code can work with the tables of `set`.
 * @throws SCHEMA_REVISION if the tables are missing, too old, or too new for this code
 */
export async function requireRevision(tx: Transaction, set: TableSet): Promise<void> {
  const { found, readableFrom } = await readRevision(tx, set.capability)
  const needed = newest(set).revision
  if (found < needed)
    throw new HoldfastError('SCHEMA_REVISION', { capability: set.capability, found, needed })
  assertReadable(set, found, readableFrom)
}

/** Returns the revision of a capability's tables, or 0 if they are missing. */
async function readRevision(
  tx: Transaction,
  capability: string,
): Promise<{ found: number; readableFrom: number }> {
  const { store } = tx
  const [row] = await tx
    .query<{ revision: number; readable_from: number }>(
      sql`select revision, readable_from from ${store.table('revision')} where capability = ${capability}`,
    )
    .catch((error: unknown) => {
      if ((error as { code?: string }).code === 'SCHEMA_REVISION') {
        throw new HoldfastError(
          'SCHEMA_REVISION',
          { capability: capability, found: 0, needed: 1 },
          { cause: error },
        )
      }
      throw error
    })
  return { found: Number(row?.revision ?? 0), readableFrom: Number(row?.readable_from ?? 0) }
}

function assertReadable(set: TableSet, found: number, readableFrom: number): void {
  const needed = newest(set).revision
  if (found > needed && readableFrom > needed)
    throw new HoldfastError('SCHEMA_REVISION', { capability: set.capability, found, needed })
}

function newest(set: TableSet): Migration {
  return set.migrations.at(-1) as Migration
}

function revisionTable(store: Store): string[] {
  return [
    ...createSchema(store),
    `create table if not exists ${printName(store, store.table('revision'))} (capability varchar(100) primary key, revision integer not null, readable_from integer not null)`,
  ]
}

async function writeRevision(tx: Transaction, set: TableSet, revision: number): Promise<void> {
  const table = tx.store.table('revision')
  const readableFrom = set.migrations.find((m) => m.revision === revision)?.readableFrom ?? revision
  const changed = await tx.execute(
    sql`update ${table} set revision = ${revision}, readable_from = ${readableFrom} where capability = ${set.capability}`,
  )
  if (changed === 0) {
    await tx.execute(
      sql`insert into ${table} (capability, revision, readable_from) values (${set.capability}, ${revision}, ${readableFrom})`,
    )
  }
}

/**
 * Serializes migrations. On PostgreSQL, concurrent CREATE TABLE IF NOT EXISTS statements can violate a unique
 * index of the catalog, so an advisory lock is needed. SQLite allows only one writer anyway.
 */
async function lockSchema(tx: Transaction): Promise<void> {
  if (tx.store.dialect.name === 'postgres') await tx.query('select pg_advisory_xact_lock(7165063410257821)')
}

function printName(store: Pick<Store, 'dialect'>, name: Sql): string {
  return name.parts
    .map((p) => (p.kind === 'name' ? p.path.map((n) => store.dialect.quoteName(n)).join('.') : ''))
    .join('')
}
