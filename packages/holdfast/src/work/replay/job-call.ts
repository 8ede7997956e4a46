import type { BegunAttempt } from '../attempts/single-attempt.ts'
import type { CallRow } from '../rows/rows.ts'
import type { WorkRun } from './work-run.ts'

/** A job runs as one call. This is the state of that call which the journal does not have. See job/first-attempt.ts. */
export class JobCall {
  readonly #run: WorkRun
  /** An attempt that has begun before its retry loop, until that loop takes it. */
  firstAttempt: BegunAttempt | undefined
  /** True while the store needs no row for the call, because its first attempt runs or has succeeded. */
  isImplied = false
  /** True until an attempt has used the claim, which the rates of a job count as one attempt. */
  hasUnusedClaim: boolean

  constructor(run: WorkRun, hasUnusedClaim: boolean) {
    this.#run = run
    this.hasUnusedClaim = hasUnusedClaim
  }

  /** Begins the call without a write. */
  keepUnwritten(row: CallRow): void {
    this.#run.calls.set(row)
    this.isImplied = true
  }

  takeFirstAttempt(): BegunAttempt | undefined {
    const first = this.firstAttempt
    this.firstAttempt = undefined
    if (first !== undefined) this.#run.activity.leave()
    return first
  }
}
