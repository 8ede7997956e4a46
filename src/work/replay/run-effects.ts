import type { HoldfastError } from '../../core/errors/errors.ts'
import type { Store } from '../../store/store.ts'
import type { CallRow } from '../rows/rows.ts'
import type { ItemEnding } from './ending.ts'

/**
 * What a run does beyond replaying its journal. A worker gives its runs effects/live-effects.ts, and a dry run gets
 * those of effects/dry-run.ts. The code that replays is the same for both.
 *
 * `Run` is `WorkRun`, which this file cannot import without a cycle.
 */
export interface RunEffects<Run> {
  /** Acts on repeated crashes, a cancellation and the timeout. Returns false if the item's code must not run. */
  prepare(run: Run): boolean

  /** Returns undefined if a call may begin, and otherwise a promise that never settles. */
  admitCall(run: Run): Promise<never> | undefined
  /** Obtains an outcome that the journal does not have, by calling `work`. */
  obtain<Given extends unknown[], T>(work: (...given: Given) => Promise<T>, ...given: Given): Promise<T>
  /** Records a new `s.all` or `s.race`. Returns undefined if its branches must not start. */
  beginBranches(run: Run, row: CallRow): CallRow | undefined
  /** Answers an `s.patched` that no earlier run has reached. `mark` records it, and returns whether it could. */
  patch(mark: () => boolean): boolean
  /** True if the run can start a child that is defined on this store. */
  canStartChild(run: Run, store: Store): boolean

  /** Compensates calls, as `compensateCalls` does. Returns false if the item has left memory. */
  compensate(run: Run, rows: readonly CallRow[], options: { includeSucceeded: boolean }): Promise<boolean>
  /** Confirms calls, as `confirmAll` does. Returns false if the item has left memory. */
  confirm(run: Run): Promise<boolean>

  /** Stops an item whose code has broken a rule, or has reached a limit. */
  refuse(run: Run, error: unknown): void
  /** Stops a saga whose function has returned while a call is open. See open-calls.ts. */
  refuseOpenCalls(run: Run): Promise<void>
  /** Leaves the item to a worker whose code matches its journal. */
  awaitMatchingCode(run: Run, mismatch: HoldfastError<'SAGA_CHANGED'>): void
  /** Compensates or confirms the item's calls, and writes its result. */
  end(run: Run, ending: ItemEnding): Promise<void>
}
