import { compileSql } from '../sql/sql.ts'
import type { Store } from '../store.ts'

/** Builds statements that create or change tables, for every database from one definition. */
export type Ddl = (names: MigrationNames, syntax: TableSyntax) => readonly string[]

export interface MigrationNames {
  /** Returns the quoted table name with its schema, such as `"audit"."holdfast_outbox"`. */
  table(name: string): string
  /** Like `table`, for a function or an existing index. */
  nameOf(name: string): string
  /** Returns the quoted index name without a schema. PostgreSQL always uses the schema of the table. */
  index(name: string): string
  /** False if the names have no schema, and so depend on the search path. */
  readonly isQualified: boolean
}

/** The parts of CREATE TABLE that differ between databases. */
interface TableSyntax {
  readonly dialect: 'postgres' | 'sqlite'
  /** The type of a 64-bit integer. */
  readonly bigint: string
  /** The type of a text that is sorted by its bytes, whatever the database's language is. */
  readonly bytewiseText: string
  /** Append this to CREATE TABLE to store the rows in primary key order. Empty on PostgreSQL. */
  readonly clustered: string
  /**
   * Append this to CREATE TABLE if the rows are updated often. PostgreSQL then leaves free space in each
   * page, which makes updates cheaper.
   */
  readonly updated: string
}

const SYNTAX: Readonly<Record<TableSyntax['dialect'], TableSyntax>> = {
  postgres: {
    dialect: 'postgres',
    bigint: 'bigint',
    bytewiseText: 'text collate "C"',
    clustered: '',
    updated: ' with (fillfactor = 50)',
  },
  sqlite: {
    dialect: 'sqlite',
    bigint: 'integer',
    bytewiseText: 'text',
    clustered: ' without rowid',
    updated: ' without rowid',
  },
}

export function namesOf({ dialect, table, tableName, schema }: Store): MigrationNames {
  const nameOf = (name: string): string => compileSql(table(name), dialect).text
  return {
    table: nameOf,
    nameOf,
    index: (name) => dialect.quoteName(tableName(name)),
    isQualified: schema !== undefined,
  }
}

export function buildDdl(store: Store, ddl: Ddl, names = namesOf(store)): readonly string[] {
  return ddl(names, SYNTAX[store.dialect.name])
}

/**
 * Dollar-quotes the body of a function or block, with a delimiter that does not occur in it. A fixed
 * delimiter could occur in the name of the schema, which is part of the body.
 */
export function quoteBody(body: string): string {
  let tag = 'holdfast'
  while (body.includes(`$${tag}$`)) tag += '_'
  return `$${tag}$\n${body} $${tag}$`
}
