import type { Migration, MigrationNames } from './migration-runner.ts'

/** The parts of CREATE TABLE that differ between databases. */
interface TableSyntax {
  readonly dialect: 'postgres' | 'sqlite'
  /** The type of a 64-bit integer. */
  readonly bigint: string
  /** Append this to CREATE TABLE to store the rows in primary key order. Empty on PostgreSQL. */
  readonly clustered: string
  /**
   * Append this to CREATE TABLE if the rows are updated often. PostgreSQL then leaves free space in each
   * page, which makes updates cheaper.
   */
  readonly updated: string
}

const SYNTAX: Readonly<Record<TableSyntax['dialect'], TableSyntax>> = {
  postgres: { dialect: 'postgres', bigint: 'bigint', clustered: '', updated: ' with (fillfactor = 50)' },
  sqlite: {
    dialect: 'sqlite',
    bigint: 'integer',
    clustered: ' without rowid',
    updated: ' without rowid',
  },
}

/** Builds a migration's statements for every database from one definition. */
export function createTables(
  create: (names: MigrationNames, syntax: TableSyntax) => readonly string[],
): Migration['statements'] {
  return {
    postgres: (names) => create(names, SYNTAX.postgres),
    sqlite: (names) => create(names, SYNTAX.sqlite),
  }
}
