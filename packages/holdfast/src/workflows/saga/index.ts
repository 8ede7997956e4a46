export { checkUpgrade, type UpgradeProblem, type UpgradeReport } from './check-upgrade.ts'
export type {
  ForwardContext,
  ForwardOptions,
  HttpCall,
  MessageCall,
  ReceiveOptions,
  SagaContext,
  StepOptions,
  Tcc,
  ThriftCall,
  TransactionStepOptions,
  TwoPhaseForwardOptions,
  TwoPhaseStepOptions,
  UndoContext,
} from './context.ts'
export type { ErrorRecord } from './describe-thrown.ts'
export { type SagaHandle, sagaHandle } from './handle.ts'
export { deliverReply, MESSAGE_HEADERS, replyToSaga } from './message-step.ts'
export {
  type SagaCounts,
  type SagaDetails,
  type SagaFilter,
  type SagaInfo,
  type SagaOperations,
  sagaOperations,
} from './operations.ts'
export type { Recurring } from './recurring.ts'
export type { RetryPolicy } from './retry-policy.ts'
export type { CallKind, CallRow, SagaState, Stage } from './rows.ts'
export { type SagaRunner, type SagaRunnerFigures, sagaRunner } from './runner.ts'
export type { AnySaga, SagaRunnerOptions } from './runner-options.ts'
export { type Saga, type SagaOptions, saga } from './saga.ts'
export type { AttemptContext } from './single-attempt.ts'
export type { StartOptions } from './start.ts'
export { sagaTables } from './tables.ts'
