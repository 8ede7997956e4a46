/**
 * Decides whether a cancellation request or a timeout aborts a run. That depends on the saga's pivot:
 * - `ahead`: the pivot has not begun or has failed. Cancelling aborts all calls and starts compensation.
 * - `begun`: the pivot is running. The request takes effect only if the pivot fails. Compensating now would
 *   be unsafe, because the pivot might still succeed and cannot be undone.
 * - `passed`: the pivot has succeeded, or the saga has begun to confirm. Requests are ignored.
 *
 * The compensation itself is in compensate.ts.
 */
import { setMaxListeners } from 'node:events'
import { type ErrorRecord, recordError } from '../../../core/error-record.ts'
import { HoldfastError } from '../../../core/errors/errors.ts'
import { TIMER_MAX_MS } from '../../../core/validation/option-schemas.ts'
import { STAGE } from '../journal/rows.ts'
import type { RecordedCalls } from './recorded-calls.ts'

export interface CompensationCause {
  readonly kind: 'failed' | 'cancelled'
  readonly error: ErrorRecord
}

export class Cancellation {
  readonly #sagaId: string
  readonly #calls: RecordedCalls
  readonly #controller = new AbortController()
  #pivot: 'ahead' | 'begun' | 'passed' = 'ahead'
  #cancelled: CompensationCause | undefined
  /** The reason of a cancellation request that arrived while the pivot was running. */
  #deferredReason: string | undefined
  #isDisabled = false
  #deadlineTimer: NodeJS.Timeout | undefined

  constructor(sagaId: string, calls: RecordedCalls) {
    this.#sagaId = sagaId
    this.#calls = calls
    setMaxListeners(0, this.signal) // each open call listens
    for (const { kind, stage, outcome } of calls) {
      if (kind === 'pivot' && stage === STAGE.begun) this.#pivot = 'begun'
      if (kind === 'confirm' || (kind === 'pivot' && outcome === 'done')) this.#pivot = 'passed'
    }
  }

  /** Aborts when the saga must compensate, becomes stuck, or loses its lease. */
  get signal(): AbortSignal {
    return this.#controller.signal
  }

  /** The reason why the saga must compensate. Undefined if the saga can continue. */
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

  request(reason: string): void {
    if (this.#pivot === 'begun') this.#deferredReason ??= reason
    if (!this.isPossible || this.#isDisabled) return
    const error = new HoldfastError('SAGA_CANCELLED', { sagaId: this.#sagaId, reason })
    this.#cancelled = { kind: 'cancelled', error: recordError(error) }
    this.abortCalls(error)
  }

  /** Makes the saga fail, whatever its code catches. Does nothing once the pivot has begun. */
  fail(error: unknown): void {
    if (this.#pivot !== 'ahead') return
    this.#cancelled ??= { kind: 'failed', error: recordError(error) }
    this.abortCalls(error)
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
    if (!isPassed && this.#deferredReason !== undefined) this.request(this.#deferredReason)
  }

  /** Aborts the run's attempts and waits, without marking the saga as cancelled. */
  abortCalls(reason: unknown): void {
    this.#controller.abort(reason)
  }

  /** Ignores all further requests and clears the deadline timer. */
  disable(): void {
    this.#isDisabled = true
    clearTimeout(this.#deadlineTimer)
  }
}
