/**
 * The members of a synchronous SQLite connection that this adapter uses. The application provides the driver:
 * `node:sqlite`, `libsql` or `better-sqlite3`.
 */
export interface SqliteDatabaseLike {
  prepare(text: string): SqliteStatementLike
  exec(text: string): unknown
  close(): unknown
  /** True while a transaction is open. Only better-sqlite3 and libsql have this field. */
  readonly inTransaction?: boolean
  /** True while a transaction is open. Only node:sqlite has this field. */
  readonly isTransaction?: boolean
}

export interface SqliteStatementLike {
  // biome-ignore lint/suspicious/noExplicitAny: the drivers' parameter types differ
  all(...values: any[]): unknown[]
  // biome-ignore lint/suspicious/noExplicitAny: the drivers' parameter types differ
  run(...values: any[]): { changes: number | bigint }
  /** better-sqlite3 and libsql: true if the statement returns rows. */
  readonly reader?: boolean
  columns(): unknown[]
  /** Makes better-sqlite3 and libsql return integers as bigint. */
  safeIntegers?(on: boolean): unknown
  /** Makes node:sqlite return integers as bigint. */
  setReadBigInts?(on: boolean): unknown
  /** Overrides the option `returnArrays` of node:sqlite. */
  setReturnArrays?(on: boolean): unknown
}

/** Prepares a statement whose rows are objects, whatever the application has chosen for its connection. */
export function prepareStatement(db: SqliteDatabaseLike, text: string): SqliteStatementLike {
  const statement = db.prepare(text)
  statement.setReturnArrays?.(false)
  return statement
}

/** Returns the path of the database, or an empty string if it is in memory. */
export function fileOfDatabase(db: SqliteDatabaseLike): string {
  const [{ file }] = prepareStatement(db, 'pragma database_list').all() as [{ file: string }]
  return file
}

export function inTransaction(db: SqliteDatabaseLike): boolean {
  return (db.inTransaction ?? db.isTransaction) === true
}
