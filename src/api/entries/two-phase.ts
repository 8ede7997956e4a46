// holdfast/two-phase: atomic commits across databases.

export type { Decision, DecisionFilter, DecisionRecord } from '../../two-phase/decision-log.ts'
export type {
  CoordinatorOptions,
  RecoverOptions,
  RecoveryOptions,
  TwoPhaseOptions,
} from '../../two-phase/options.ts'
export type { PendingBranch, PreparedBranch, RecoveryReport } from '../../two-phase/recover.ts'
export type { PreparedBranches } from '../../two-phase/two-phase.ts'
export {
  type BranchTransactions,
  createTwoPhase,
  type TwoPhaseCoordinator,
  type TwoPhaseParticipants,
} from '../two-phase.ts'
