export { createStore, type StoreOptions } from './create-store.ts'
export type {
  BeginOptions,
  Engine,
  PreparedEngine,
  RowLockRequest,
  Session,
  Statement,
  StatementResult,
  Statements,
  SyncStatements,
} from './engine/engine.ts'
export {
  diffMigrations,
  type Migration,
  type MigrationNames,
  type MigrationStep,
  migrate,
  printMigrations,
  type TableSet,
} from './migrations/migration-runner.ts'
export type { Dialect, DialectName, InsertColumn, Isolation, LockStrength, LockWait } from './sql/dialect.ts'
export { type CompiledSql, compileSql, Sql, type SqlValue, sql } from './sql/sql.ts'
export type {
  AnyTransaction,
  EndOptions,
  Flush,
  JoinedTransaction,
  LockRowsOptions,
  OwnTransaction,
  PreparedEnd,
  PreparedTransaction,
  PreparedTransactions,
  PreparedWork,
  PrepareOptions,
  Row,
  Store,
  Transaction,
  TransactionBase,
  TransactionOptions,
  Where,
} from './store.ts'
export { type PruneWitnessesOptions, pruneCommitMarkers } from './transaction/commit-marker.ts'
export { storeTables } from './transaction/commit-marker-tables.ts'
