// Capabilities, stores and brokers have their own entry points, such as holdfast/outbox, holdfast/postgres
// and holdfast/rabbitmq. `exports` in package.json lists them all.

export * from './admin/studio/index.ts'
export * from './admin/tables/index.ts'
export * from './api/testing/index.ts'
export * from './concurrency/lock/index.ts'
export * from './concurrency/optimistic/index.ts'
// Events of the diagnostics channels.
export type { ChannelCalls, ContextChange, TracedMessage } from './core/diagnostics/channel-calls.ts'
export { type Log, type Logger, silentLog } from './core/diagnostics/log.ts'
export { HoldfastError, isHoldfastError, type Outcome, type PayloadIssue } from './core/errors/errors.ts'
// Clocks, errors, logging and schemas, which all capabilities share.
export { type Clock, systemClock } from './core/time/clock.ts'
export type { StandardSchemaV1 } from './core/validation/standard-schema.ts'
export * from './id/index.ts'
export { createMetrics, type Metrics } from './integrations/prometheus/metrics.ts'
export { serveThrift } from './integrations/thrift-server/serve-thrift.ts'
export * from './messaging/broker/index.ts'
export * from './messaging/broker/store-queue/index.ts'
export * from './messaging/inbox/index.ts'
export {
  type ManagedConsumerOptions,
  type ManagedOutbox,
  type ManagedOutboxOptions,
  managedOutbox,
} from './messaging/managed-outbox.ts'
export * from './messaging/outbox/index.ts'
// Topics and the managed outbox.
export { defineTopics, type TopicName, type TopicOptions, type Topics } from './messaging/topics.ts'
export * from './primitives/fence/index.ts'
export * from './primitives/idempotency/index.ts'
export * from './primitives/lease/index.ts'
// Background parts.
export type { Background } from './primitives/worker/background.ts'
export { type BackgroundGroup, backgroundGroup, type GroupHealth } from './primitives/worker/group.ts'
export type { Health, HealthState } from './primitives/worker/health.ts'
export * from './replication/crdt/index.ts'
export * from './replication/replica/index.ts'
export * from './store/index.ts'
export { type MigrationStep, migrate, type TableSet } from './store/migrations/migration-runner.ts'
export * from './store/postgres/index.ts'
// Transactions.
export type { Isolation, LockStrength, LockWait } from './store/sql/dialect.ts'
export { Sql, type SqlValue, sql } from './store/sql/sql.ts'
export * from './store/sqlite/index.ts'
export type {
  AnyTransaction,
  JoinedTransaction,
  LockRowsOptions,
  OwnTransaction,
  Store,
  Transaction,
  TransactionOptions,
} from './store/store.ts'
export * from './workflows/participant/index.ts'
export * from './workflows/saga/index.ts'
export * from './workflows/two-phase/index.ts'
