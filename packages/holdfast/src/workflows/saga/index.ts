export { checkUpgrade, type UpgradeProblem, type UpgradeReport } from './admin/check-upgrade.ts'
export {
  type SagaCounts,
  type SagaDetails,
  type SagaFilter,
  type SagaInfo,
  type SagaOperations,
  sagaOperations,
} from './admin/operations.ts'
export type { RetryPolicy } from './attempts/retry-policy.ts'
export type { AttemptContext } from './attempts/single-attempt.ts'
export type {
  AnySaga,
  CompensationContext,
  ForwardContext,
  ForwardOptions,
  HttpCall,
  MessageOptions,
  ReceiveOptions,
  Saga,
  SagaContext,
  StartOptions,
  StepOptions,
  Tcc,
  ThriftCall,
  TransactionStepOptions,
  TwoPhaseStepOptions,
} from './definition.ts'
export { type SagaHandle, sagaHandle } from './handle.ts'
export type { ErrorRecord } from './journal/describe-thrown.ts'
export type { CallKind, CallRow, SagaState, Stage } from './journal/rows.ts'
export { sagaTables } from './journal/tables.ts'
export { deliverReply, MESSAGE_HEADERS, replyAddressOf, replyMessage } from './message-step.ts'
export type { Recurring } from './runner/recurring.ts'
export { type SagaRunner, type SagaRunnerStats, sagaRunner } from './runner/runner.ts'
export type { SagaRunnerOptions } from './runner/runner-options.ts'
export { type SagaOptions, saga } from './saga.ts'
