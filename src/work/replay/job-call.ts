import type { SeenTransaction } from '../attempts/late-attempts.ts'
import type { BegunAttempt } from '../attempts/single-attempt.ts'
import type { CallRow } from '../rows/rows.ts'
import type { RecordedCalls } from './recorded-calls.ts'
import type { RunActivity } from './run-activity.ts'

/** The members of `WorkRun` that this file needs. */
interface Run {
  readonly calls: RecordedCalls
  readonly activity: RunActivity
}

/**
 * A store loses only its latest commits, so it is enough to remember the latest transactions of a job. One would not
 * do, because concurrent transactions need not commit in the order in which their replies arrive.
 */
const TRANSACTIONS_MAX = 100

/**
 * The engine runs a job as a single call, like a saga with one step. This class holds the state of that call
 * that is not in the journal. See job/first-attempt.ts.
 */
export class JobCall {
  readonly #run: Run
  /** The latest named transactions that this run has committed or read, oldest first. */
  readonly transactions: (SeenTransaction & { readonly committedAtMs: number })[] = []
  /** The job's first attempt, from its start in first-attempt.ts until the retry loop takes it over. */
  firstAttempt: BegunAttempt | undefined
  /**
   * True while the call needs no row in the store, because the job's own row implies it: a held job is
   * running its first attempt, and a completed job has succeeded.
   */
  isImplied = false
  /**
   * True if the current claim has not been used for an attempt yet. A job's rate limit counts claims, so each
   * claim allows only one attempt.
   */
  hasUnusedClaim: boolean

  constructor(run: Run, hasUnusedClaim: boolean) {
    this.#run = run
    this.hasUnusedClaim = hasUnusedClaim
  }

  /** Records in memory that the call has begun, without writing its row to the store. */
  keepUnwritten(row: CallRow): void {
    this.#run.calls.set(row)
    this.isImplied = true
  }

  noteTransaction({ position, settledAtMs }: CallRow, committedAtMs: number): void {
    const { transactions } = this
    const index = transactions.findLastIndex((other) => other.committedAtMs <= committedAtMs) + 1
    transactions.splice(index, 0, { position, settledAtMs, committedAtMs })
    if (transactions.length > TRANSACTIONS_MAX) transactions.shift()
  }

  hasSeen(position: string): boolean {
    return this.transactions.some((seen) => seen.position === position)
  }

  takeFirstAttempt(): BegunAttempt | undefined {
    const first = this.firstAttempt
    this.firstAttempt = undefined
    if (first !== undefined) this.#run.activity.leave()
    return first
  }
}
