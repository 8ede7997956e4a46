// holdfast/two-phase: atomic commits across databases.

export type { CoordinatorOptions } from '../../two-phase/options.ts'
export type { RecoveryReport } from '../../two-phase/recover.ts'
export { type BranchTransactions, createTwoPhase, type TwoPhaseCoordinator } from '../two-phase.ts'
