/**
 * Decides whether a cancellation request or a timeout aborts a run. That depends on the saga's pivot:
 * - `ahead`: the pivot has not begun or has failed. Cancelling aborts all calls and starts compensation.
 * - `begun`: the pivot is running. The request takes effect only if the pivot fails. Compensating now would
 *   be unsafe, because the pivot might still succeed and cannot be undone.
 * - `passed`: the pivot has succeeded, or the saga has begun to confirm. Requests are ignored.
 *
 * A cancellation may have committed without this run knowing of it yet. So the write that begins the pivot
 * checks for one in the store: see `WorkRun.decide`. The compensation itself is in compensate.ts.
 */

import { setMaxListeners } from 'node:events'
import { parseError, recordError, restoreError } from '../../core/error-record.ts'
import type { ErrorDetails } from '../../core/errors/errors.ts'
import { HoldfastError } from '../../core/errors/errors.ts'
import { TIMER_MAX_MS } from '../../core/validation/option-schemas.ts'
import { type Reason, STAGE } from '../rows/rows.ts'
import type { RecordedCalls } from './recorded-calls.ts'

export interface CompensationCause {
  readonly kind: 'failed' | 'cancelled'
  readonly error: Reason
}

/**
 * Why a run must stop. After a `cancellation`, which somebody has asked for, the item ends as `cancelled`.
 * After a `time-out`, it ends as `failed`.
 */
type Request = 'cancellation' | 'time-out'

/** Names the saga or job in an error. */
export type Subject = Omit<ErrorDetails<'WORK_CANCELLED'>, 'reason'>

export class Cancellation {
  readonly #subject: Subject
  readonly #calls: RecordedCalls
  readonly #onAbort: (reason: unknown) => void
  readonly #controller = new AbortController()
  #signal: AbortSignal | undefined
  #pivot: 'ahead' | 'begun' | 'passed' = 'ahead'
  #cancelled: CompensationCause | undefined
  /** A request that arrived while the pivot was running. */
  #deferred: Request | undefined
  #isDisabled = false
  #deadlineTimer: NodeJS.Timeout | undefined

  constructor(subject: Subject, calls: RecordedCalls, onAbort: (reason: unknown) => void) {
    this.#onAbort = onAbort
    this.#subject = subject
    this.#calls = calls
    for (const { kind, stage, outcome } of calls) {
      if (kind === 'pivot' && stage === STAGE.begun) this.#pivot = 'begun'
      if (kind === 'confirm' || (kind === 'pivot' && outcome === 'done')) this.#pivot = 'passed'
    }
  }

  /** Aborts when the item must compensate, becomes stuck, or loses its lease. */
  get signal(): AbortSignal {
    if (this.#signal === undefined) {
      this.#signal = this.#controller.signal
      setMaxListeners(0, this.#signal) // each open call adds an abort listener
    }
    return this.#signal
  }

  /** The reason why the item must compensate. Undefined if the item can continue. */
  get cause(): CompensationCause | undefined {
    const row = this.#calls.compensationDecision
    return row === undefined ? this.#cancelled : (JSON.parse(row.result ?? '{}') as CompensationCause)
  }

  /** True after the pivot, unless an operator has forced the saga to compensate. */
  get pivotPassed(): boolean {
    return this.#pivot === 'passed' && this.#calls.compensationDecision === undefined
  }

  get isPossible(): boolean {
    return this.#pivot === 'ahead' && this.cause === undefined
  }

  request(request: Request): void {
    if (this.#pivot === 'begun') this.#deferred ??= request
    if (!this.isPossible || this.#isDisabled) return
    const error = request === 'time-out' ? this.#timeoutError() : this.#cancelledError('it was cancelled')
    const record = recordError(error)
    this.#cancelled =
      request === 'time-out'
        ? { kind: 'failed', error: { ...record, headline: error.message } }
        : { kind: 'cancelled', error: record }
    this.abortCalls(error)
  }

  /** Aborts the calls of a replay, if an earlier run has already decided to compensate. */
  repeatAbort({ error }: CompensationCause): void {
    this.abortCalls(error.code === 'WORK_TIMEOUT' ? restoreError(error) : this.#cancelledError(error.message))
  }

  #cancelledError(reason: string): Error {
    return new HoldfastError('WORK_CANCELLED', { ...this.#subject, reason })
  }

  /**
   * Builds the error of a timeout. If a call was being retried, that call's last error becomes the `cause`.
   */
  #timeoutError(): Error {
    const failure = [...this.#calls].findLast(({ attempts, failure }) => attempts > 0 && failure)?.failure
    const last = failure === undefined ? undefined : parseError(failure)
    return new HoldfastError(
      'WORK_TIMEOUT',
      { lastError: last?.headline },
      last && { cause: restoreError(last) },
    )
  }

  /** Calls `onDue` after `delayMs`, unless `disable` is called first. */
  setDeadline(delayMs: number, onDue: () => void): void {
    if (delayMs <= 0) onDue()
    else if (delayMs < TIMER_MAX_MS) this.#deadlineTimer = setTimeout(onDue, delayMs)
  }

  beginPivot(): void {
    this.#pivot = 'begun'
  }

  endPivot(isPassed: boolean): void {
    this.#pivot = isPassed ? 'passed' : 'ahead'
    if (!isPassed && this.#deferred !== undefined) this.request(this.#deferred)
  }

  /** Aborts the run's attempts and waits, without marking the item as cancelled. */
  abortCalls(reason: unknown): void {
    this.#controller.abort(reason)
    this.#onAbort(reason)
  }

  /** Ignores all further requests and clears the deadline timer. */
  disable(): void {
    this.#isDisabled = true
    clearTimeout(this.#deadlineTimer)
  }
}
