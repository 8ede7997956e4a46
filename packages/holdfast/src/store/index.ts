export { createStore, type StoreOptions } from './create-store.ts'
export type { Dialect, DialectName, InsertColumn, Isolation, LockStrength, LockWait } from './dialect.ts'
export type {
  BeginOptions,
  Engine,
  RowLockRequest,
  Session,
  Statement,
  StatementResult,
  Statements,
  SyncStatements,
} from './engine.ts'
export {
  diffMigrations,
  type Migration,
  type MigrationNames,
  type MigrationStep,
  migrate,
  printMigrations,
  type TableSet,
} from './migration-runner.ts'
export type {
  EndOptions,
  PreparedEnd,
  PreparedEngine,
  PreparedTransaction,
  PreparedTransactions,
  PreparedWork,
  PrepareOptions,
} from './prepared.ts'
export { type CompiledSql, compileSql, Sql, type SqlValue, sql } from './sql.ts'
export type { Store, TransactionOptions } from './store.ts'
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
} from './transaction.ts'
export { type PruneWitnessesOptions, pruneWitnesses } from './witness.ts'
export { storeTables } from './witness-tables.ts'
