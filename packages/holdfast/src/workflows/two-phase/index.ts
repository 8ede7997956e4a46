export type { Recovery } from './background-recovery.ts'
export type { Decision, DecisionFilter, DecisionRow } from './decision-log.ts'
export type {
  RecoverOptions,
  RecoveryOptions,
  RunOptions,
  TakeOverOptions,
  TwoPhaseOptions,
} from './options.ts'
export type { PendingBranch, PreparedBranch, RecoveryReport } from './recover.ts'
export { twoPhaseTables } from './tables.ts'
export { createTwoPhase, type TransactionsOf, type TwoPhase } from './two-phase.ts'
