// holdfast/two-phase: atomic commits across databases.

export type { RecoveryReport } from '../../workflows/two-phase/recover.ts'
export {
  type BranchTransactions,
  type CoordinatorOptions,
  createTwoPhase,
  type TwoPhaseCoordinator,
} from '../two-phase.ts'
