export {
  type CheckHistoryOptions,
  checkHistory,
  type HistorySource,
  type ModelName,
} from './check-history.ts'
export { type CheckDeliveryOptions, checkDelivery } from './delivery/check-delivery.ts'
export type { HistoryEvent } from './event.ts'
export type { Format } from './formats/detect.ts'
export { parseEdnHistory } from './formats/edn-history.ts'
export { parseJsonLines } from './formats/jsonl.ts'
export { type PorcupineHistory, parsePorcupine } from './formats/porcupine.ts'
export {
  type CheckLinearizableOptions,
  checkLinearizable,
  type LinearizabilityVerdict,
} from './linearizability/check.ts'
export type { Model, ModelOperation } from './linearizability/model.ts'
export {
  casRegister,
  counter,
  fencedLock,
  kv,
  type LinearizableModel,
  lock,
  mutex,
  queue,
  register,
  set,
  stack,
  unorderedQueue,
} from './linearizability/models.ts'
export { type Operation, pairOperations } from './linearizability/operation.ts'
export { type Recording, type RecordOptions, record } from './record/record.ts'
export type { RecordedPool } from './record/recorded-pool.ts'
export { drawAnomaly } from './report/draw-anomaly.ts'
export { type HtmlReportOptions, htmlReport } from './report/html.ts'
export type { BankOptions } from './transactions/bank.ts'
export {
  type CheckTransactionsInput,
  checkTransactions,
  type TransactionCheck,
  type TransactionModel,
} from './transactions/check-transactions.ts'
export { transactionsFromJsonLines } from './transactions/formats/from-json-lines.ts'
export {
  type MicroOpModel,
  type OperationLike,
  transactionsFromOperations,
} from './transactions/formats/from-operations.ts'
export { parseText } from './transactions/formats/parse-text.ts'
export {
  type BegunTransaction,
  type Definition,
  FAIL,
  INFO,
  OK,
  type TransactionHistory,
  TransactionHistoryBuilder,
} from './transactions/history.ts'
export type { Datum } from './transactions/intern.ts'
export type { Level } from './transactions/levels.ts'
export type { Anomaly, Conclusion, ExplainedStep, InvolvedOperation, Verdict } from './verdict.ts'
