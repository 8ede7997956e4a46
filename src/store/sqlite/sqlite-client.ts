/**
 * The members of a synchronous SQLite connection that this adapter uses. The application provides the driver:
 * `node:sqlite`, `libsql` or `better-sqlite3`.
 */
export interface SqliteDatabaseLike {
  prepare(text: string): SqliteStatementLike
  exec(text: string): unknown
  close(): unknown
  /** better-sqlite3 and libsql. */
  readonly inTransaction?: boolean
  /** node:sqlite, since Node 22.16. */
  readonly isTransaction?: boolean
}

export interface SqliteStatementLike {
  // biome-ignore lint/suspicious/noExplicitAny: the drivers' parameter types differ
  all(...values: any[]): unknown[]
  // biome-ignore lint/suspicious/noExplicitAny: see above
  run(...values: any[]): { changes: number | bigint }
  /** better-sqlite3 and libsql: true if the statement returns rows. */
  readonly reader?: boolean
  columns?(): unknown[]
  /** better-sqlite3 and libsql. */
  safeIntegers?(on: boolean): unknown
  /** node:sqlite. */
  setReadBigInts?(on: boolean): unknown
}

export function inTransaction(db: SqliteDatabaseLike): boolean {
  const reported = db.inTransaction ?? db.isTransaction
  if (reported !== undefined) return reported
  // Before Node 22.16, node:sqlite has no such flag. BEGIN locks nothing, and fails inside a transaction.
  try {
    db.exec('begin')
  } catch {
    return true
  }
  db.exec('rollback')
  return false
}
