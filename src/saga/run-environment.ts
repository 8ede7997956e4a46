import type { Log } from '../core/log.ts'
import type { Store } from '../store/store.ts'
import type { Barriers } from './barriers.ts'
import type { Journal, NamedStatements } from './journal.ts'
import type { Guard } from './journal-statements.ts'
import type { SagaEnd } from './local.ts'
import type { SagaState } from './rows.ts'
import type { SagaRun } from './run.ts'

/** What a run needs from its runner. */
export interface RunEnvironment {
  readonly store: Store
  readonly journal: Journal
  readonly guard: Guard
  readonly barriers: Barriers
  readonly log: Log
  readonly parkAfterMs: number
  readonly abandonMs: number
  /** Parks the saga after each call, so that the code is replayed each time. For tests. */
  readonly alwaysReplay: boolean
  /** Only checks whether the code fits the journal. Nothing runs, and nothing is written. */
  readonly dry: boolean
  /** The store's clock. */
  nowMs(): number
  /** Gives the partition an epoch above this one, if this runner still holds it. */
  raiseEpoch(above: bigint): Promise<void>
  /** Called when the run has left memory. The saga itself may continue. */
  onOver(run: SagaRun, ended: SagaEnd | undefined): void
  /** Called when the run leaves memory although its row does not say so. */
  onDropped(): void
  /** Called when the run only waits, and when it continues. */
  onIdle(run: SagaRun, idle: boolean): void
  /** Statements for the transaction in which the saga leaves memory. */
  besideLeaving(run: SagaRun, state: SagaState): NamedStatements
}
