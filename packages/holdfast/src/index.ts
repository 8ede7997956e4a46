// The front door for applications without a database library. The entry points of the libraries, such as
// holdfast/drizzle, export their own `holdfast`.

export type { Holdfast, HoldfastOptions, TxOf } from './api/holdfast.ts'
export type { WorkDefinition } from './api/internals.ts'
export type { OnceRequest } from './api/once.ts'
export { holdfast } from './api/open-url.ts'
export { resolveCommit } from './api/resolve-commit.ts'
export type { SagaDefinition, SagaSteps } from './api/saga.ts'
export type { Topic } from './api/topic.ts'
export type { Worker } from './api/worker.ts'
export { type Log, type Logger, silentLog } from './core/diagnostics/log.ts'
export type { Outcome, PayloadIssue } from './core/errors/error-table.ts'
export { HoldfastError, isHoldfastError } from './core/errors/errors.ts'
export type { RetryOptions } from './core/validation/retry-option.ts'
export type { StandardSchemaV1 } from './core/validation/standard-schema.ts'
export type { Isolation } from './store/sql/dialect.ts'
export { type Sql, type SqlValue, sql } from './store/sql/sql.ts'
export type { OwnTransaction } from './store/store.ts'
