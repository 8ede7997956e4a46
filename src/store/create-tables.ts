import type { Migration, MigrationNames } from './migration-runner.ts'

/** The parts of CREATE TABLE that differ between databases. */
interface TableSyntax {
  readonly dialect: 'postgres' | 'sqlite'
  /** The type of a 64-bit integer. */
  readonly bigint: string
  /** The suffix for a table that is read by primary key, in key order. */
  readonly clustered: string
  /**
   * The suffix for a table with frequent updates. On PostgreSQL it leaves free space in each page, which
   * makes updates cheaper (heap-only tuples).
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
