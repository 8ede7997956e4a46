import type { Store } from '../store.ts'

/**
 * The change to one schema version. Versions count from 1 and are never edited once released. The statements
 * run in one transaction and block their tables, so they must not read or rewrite rows.
 * docs/contributing/migrations.md lists the forms that they may have.
 *
 * `readableFrom` lets old and new code run together during a deploy. For example,
 * `{ version: 3, readableFrom: 2 }` means that code for version 2 still works after migration 3. For a
 * breaking migration, set both fields to the same number.
 */
export interface Migration {
  readonly version: number
  readonly readableFrom: number
  readonly postgres: readonly string[]
  readonly sqlite: readonly string[]
}

/**
 * The total wait for the locks of one version. Writers queue behind a waiting migration for this long. It is below
 * PostgreSQL's `deadlock_timeout`, so the migration gives up before a writer can become the victim of a deadlock.
 */
export const LOCK_WAIT_MS = 900

/** Returns the names of the tables that the migrations create, without their prefix, in the order of their creation. */
export function tableNames({ dialect }: Store, migrations: readonly Migration[]): string[] {
  return migrations
    .flatMap((migration) => migration[dialect.name])
    .flatMap((statement) => createdTable(statement) ?? [])
}

/** Returns the name of the table that a statement creates, without its prefix. */
export function createdTable(statement: string): string | undefined {
  return /^create table [^"]*"holdfast_(\w+)"/.exec(statement)?.[1]
}
