// Capabilities, stores and brokers have their own entry points, such as holdfast/outbox, holdfast/postgres
// and holdfast/rabbitmq. `exports` in package.json lists them all.

// Events of the diagnostics channels.
export type { ChannelCalls, ContextChange, TracedMessage } from './core/diagnostics/channel-calls.ts'
export { type Log, type Logger, silentLog } from './core/diagnostics/log.ts'
export { HoldfastError, isHoldfastError, type Outcome, type PayloadIssue } from './core/errors/errors.ts'
// Clocks, errors, logging and schemas, which all capabilities share.
export { type Clock, systemClock } from './core/time/clock.ts'
export type { StandardSchemaV1 } from './core/validation/standard-schema.ts'
export {
  type ManagedConsumerOptions,
  type ManagedOutbox,
  type ManagedOutboxOptions,
  managedOutbox,
} from './messaging/managed-outbox.ts'
// Topics and the managed outbox.
export { defineTopics, type TopicName, type TopicOptions, type Topics } from './messaging/topics.ts'
// Background parts.
export type { Background } from './primitives/worker/background.ts'
export { type BackgroundGroup, backgroundGroup, type GroupHealth } from './primitives/worker/group.ts'
export type { Health, HealthState } from './primitives/worker/health.ts'
export { type MigrationStep, migrate, type TableSet } from './store/migrations/migration-runner.ts'
// Transactions.
export type { Isolation, LockStrength, LockWait } from './store/sql/dialect.ts'
export { Sql, type SqlValue, sql } from './store/sql/sql.ts'
export type {
  AnyTransaction,
  JoinedTransaction,
  LibraryTransaction,
  LockRowsOptions,
  OwnTransaction,
  Store,
  SyncTransaction,
  Transaction,
  TransactionOptions,
} from './store/store.ts'
