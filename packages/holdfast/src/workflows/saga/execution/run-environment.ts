import type { Log } from '../../../core/diagnostics/log.ts'
import type { Store } from '../../../store/store.ts'
import type { Journal, NamedStatements } from '../journal/journal.ts'
import type { Guard } from '../journal/journal-statements.ts'
import type { SagaState } from '../journal/rows.ts'
import type { SagaEnd } from '../local-runners.ts'
import type { Barriers } from './barriers.ts'
import type { SagaRun } from './saga-run.ts'

/** The services, settings and callbacks that a runner provides to a `SagaRun`. */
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
  /** If true, the run only checks that the code matches the journal. It runs no steps and writes nothing. */
  readonly dry: boolean
  /** Returns the current time on the store's clock. */
  nowMs(): number
  /** Raises the partition's epoch to a value greater than `above`, if this runner still holds the lease. */
  raiseEpoch(above: bigint): Promise<void>
  /** Called when the saga has left memory. The saga has not necessarily ended: it can resume later. */
  onOver(run: SagaRun, ended: SagaEnd | undefined): void
  /** Called if the saga leaves memory without a successful write. Its row might still need to be released. */
  onDropped(): void
  /** Called when all calls of the run start waiting, and again when a call becomes active. */
  onIdle(run: SagaRun, idle: boolean): void
  /** Returns extra statements for the transaction that parks the saga, ends it, or marks it as stuck. */
  statementsOnLeaving(run: SagaRun, state: SagaState): NamedStatements
}
