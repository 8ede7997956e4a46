export { createStore, type StoreOptions } from './create-store.ts'
export type {
  BeginOptions,
  Engine,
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
export type { Store, TransactionOptions } from './store.ts'
export { type PruneWitnessesOptions, pruneWitnesses } from './transaction/commit-marker.ts'
export { storeTables } from './transaction/commit-marker-tables.ts'
export type {
  EndOptions,
  PreparedEnd,
  PreparedEngine,
  PreparedTransaction,
  PreparedTransactions,
  PreparedWork,
  PrepareOptions,
} from './transaction/prepared.ts'
export type {
  AnyTransaction,
  Flush,
  JoinedTransaction,
  LibraryTransaction,
  LockRowsOptions,
  OwnTransaction,
  Row,
  SyncTransaction,
  Transaction,
  TransactionBase,
  Where,
} from './transaction/transaction.ts'
