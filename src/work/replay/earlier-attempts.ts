/**
 * Tracks the late attempts of one phase of a call: earlier attempts that have kept running after the wait for them
 * ended. The next attempt waits for them, and is not needed if one of them succeeds. See late-attempts.ts.
 */

import { linkSignals } from '../../core/time/abort.ts'
import {
  type Attempt,
  type AttemptDependencies,
  forgetAttempt,
  lateAttempts,
} from '../attempts/late-attempts.ts'
import { hasTransactions } from '../journal/job-transactions.ts'
import { adoptReport } from '../journal/progress.ts'
import { type CallRow, STAGE } from '../rows/rows.ts'
import { never } from './active-calls.ts'
import { retryStatement } from './retry-statement.ts'
import type { WorkRun } from './work-run.ts'

export class EarlierAttempts {
  readonly #run: WorkRun
  readonly #key: string
  readonly #call: CallRow

  constructor(run: WorkRun, key: string, call: CallRow) {
    this.#run = run
    this.#key = key
    this.#call = call
    for (const attempt of lateAttempts(key)) run.attempts.watch(attempt)
  }

  get hasSucceeded(): boolean {
    return this.#succeeded() !== undefined
  }

  /** Returns the result of a late success, at most once. Discards each success whose dependencies the store has lost. */
  async takeSuccess(): Promise<{ readonly value: unknown } | undefined> {
    for (let attempt = this.#succeeded(); attempt !== undefined; attempt = this.#succeeded()) {
      const { key, limitAtMs, running, dependencies, success } = attempt
      const isValid = this.#hasSameOutcomes(attempt) && (await this.#hasSurvived(dependencies))
      forgetAttempt(attempt)
      if (!isValid) continue
      adoptReport(this.#run, attempt.calls)
      const { attempts, calls } = this.#run
      attempts.open.track({ key, calls, limitAtMs, running, dependencies, success, call: this.#call })
      return success
    }
    return undefined
  }

  /**
   * A step is a closure, so its result can depend on any outcome that the code had received before it. If the store has
   * lost the call's row, some of those calls may have been repeated since, with other outcomes.
   */
  #hasSameOutcomes({ call, calls }: Attempt): boolean {
    if (call.beganAtMs === this.#call.beganAtMs) return true
    const current = new Map([...this.#run.calls].map((row) => [row.step, row]))
    return [...calls]
      .filter(({ deliveryOrder }) => deliveryOrder > 0 && deliveryOrder <= call.madeAfter)
      .every(({ step, outcome, result, error }) => {
        const now = current.get(step)
        return now?.outcome === outcome && now.result === result && now.error === error
      })
  }

  async #hasSurvived({ input, transactions, serverRun }: AttemptDependencies): Promise<boolean> {
    const run = this.#run
    if (input !== run.row.input || (serverRun !== undefined && serverRun !== (await run.serverRun())))
      return false
    if (transactions.length === 0) return true
    return retryStatement(run, "read a job's transactions", () =>
      hasTransactions(run.env.store, run.row.incarnation, transactions),
    )
  }

  #succeeded(): Attempt | undefined {
    const { position, stage, kind } = this.#call
    // Two kinds of late success are ignored. One is a compensation from an earlier run: it may have queued
    // writes, such as a message, that the earlier run never committed. The other is a transaction step that
    // had a different position in the journal. Its position can only change if the store has lost its row,
    // and then its effect was lost too.
    return lateAttempts(this.#key).find(
      ({ success, calls, call }) =>
        success !== undefined &&
        (stage === STAGE.begun || calls === this.#run.calls) &&
        (kind !== 'transaction' || call.position === position),
    )
  }

  /**
   * Waits until each earlier attempt has ended, or until its timeout has passed or `signal` has aborted. In the last
   * two cases, the attempt gets another `abandonTimeoutMs` to end.
   */
  async ended(signal: AbortSignal): Promise<void> {
    const { store, abandonTimeoutMs } = this.#run.env
    for (const { running, limitAtMs, success } of lateAttempts(this.#key)) {
      const leftMs = limitAtMs - store.clock.monotonic()
      if (success !== undefined || leftMs <= 0) continue
      const settled = new AbortController()
      const onSettled = (): void => settled.abort()
      running.then(onSettled, onSettled)
      const waiting = linkSignals(settled.signal, signal)
      await store.clock.sleep(leftMs, waiting.signal).catch(() => {})
      waiting.unlink()
      if (this.#run.over) return never()
      await store.clock.sleep(abandonTimeoutMs, settled.signal).catch(() => {})
      if (this.#run.over) return never()
    }
  }
}
