// Capabilities, stores and brokers have their own entry points, such as holdfast/outbox, holdfast/postgres
// and holdfast/rabbitmq. `exports` in package.json lists them all.

// Events of the diagnostics channels.
export type { ChannelCalls, ContextChange, TracedMessage } from './core/channel-calls.ts'
// Clocks, errors, logging and schemas, which all capabilities share.
export { type Clock, systemClock } from './core/clock.ts'
export { HoldfastError, isHoldfastError, type Outcome, type PayloadIssue } from './core/errors.ts'
export { type Log, type Logger, silentLog } from './core/log.ts'
export type { StandardSchemaV1 } from './core/standard-schema.ts'
// Topics and the managed outbox.
export { defineTopics, type TopicName, type TopicOptions, type Topics } from './core/topics.ts'
export {
  type ManagedConsumerOptions,
  type ManagedOutbox,
  type ManagedOutboxOptions,
  managedOutbox,
} from './managed/managed-outbox.ts'
// Transactions.
export type { Isolation, LockStrength, LockWait } from './store/dialect.ts'

export { type MigrationStep, migrate, type TableSet } from './store/migration-runner.ts'
export { Sql, type SqlValue, sql } from './store/sql.ts'
export type { Store, TransactionOptions } from './store/store.ts'
export type {
  AnyTransaction,
  JoinedTransaction,
  LibraryTransaction,
  LockRowsOptions,
  OwnTransaction,
  SyncTransaction,
  Transaction,
} from './store/transaction.ts'
// Background parts.
export type { Background } from './worker/background.ts'
export { type BackgroundGroup, backgroundGroup, type GroupHealth } from './worker/group.ts'
export type { Health, HealthState } from './worker/health.ts'
