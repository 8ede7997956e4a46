/**
 * Chooses how a run ends once the item's function has returned or thrown. Nothing here does I/O: execute.ts gathers
 * the facts, and effects/end-item.ts carries out the choice.
 *
 *     running ──► closing ──► drained ──► finished, parked, stuck or lost
 *
 * - `running`: the item's function has not ended.
 * - `closing`: it has ended, but calls that it has not awaited may still be active. They are aborted.
 * - `drained`: no call is active, so the facts are final. The run compensates or confirms, and writes the result.
 *
 * In the last four states the run is *over*. It can get there from any earlier state, for example by losing its
 * lease. Each is named after the write that the run has begun:
 * - `finished`: the item has completed, failed or been cancelled.
 * - `parked`: the item continues in a later run.
 * - `stuck`: the item waits for an operator.
 * - `lost`: the run could not write, so the item is loaded again.
 */
import type { CompensationCause } from './cancellation.ts'

export type FinalState = 'finished' | 'parked' | 'stuck' | 'lost'
export type RunState = 'running' | 'closing' | 'drained' | FinalState

/** How the item's function has ended. */
export type CodeOutcome =
  | { readonly kind: 'returned'; readonly output: unknown }
  | { readonly kind: 'threw'; readonly error: unknown }
  /** The function has returned, but one of its calls has failed, and the code has not handled that error. */
  | { readonly kind: 'unhandled'; readonly error: unknown }

export interface EndingFacts {
  readonly state: RunState
  readonly outcome: CodeOutcome
  /** Set if the item was cancelled or has timed out, or if an earlier run has decided to compensate. */
  readonly cause: CompensationCause | undefined
  readonly isPastPivot: boolean
  /** True if a call is still active or waiting. */
  readonly hasOpenCalls: boolean
  /** True if a call was held back for the next run, because the item is about to be parked. */
  readonly hasHeldBackCall: boolean
  /**
   * `alwaysReplay` parks a saga before its next call. The last call has no successor, so the saga must be parked once
   * more before it completes. Otherwise no replay would check that call's input.
   */
  readonly owesReplay: boolean
  /** True if the journal has a call that the code has not made. */
  readonly hasSkippedCall: boolean
}

/** The endings that decide the item's result. */
export type ItemEnding =
  | { readonly kind: 'complete'; readonly output: unknown }
  /** Compensate because of the code's own error. */
  | { readonly kind: 'fail'; readonly error: unknown }
  /** Compensate for a cause that was known before the code ended. */
  | { readonly kind: 'compensate'; readonly cause: CompensationCause }
  | { readonly kind: 'stuck'; readonly error: unknown }

export type Ending =
  | ItemEnding
  /** The run is already over. */
  | { readonly kind: 'none' }
  /** Let the item be parked, and leave the choice to its next run. */
  | { readonly kind: 'replay' }
  /** Wait until no call is active, and then choose again. */
  | { readonly kind: 'drain'; readonly abortsCalls: boolean }
  /** Leave the item to a worker whose code matches its journal. */
  | { readonly kind: 'mismatch' }

/** Returns what the run does next. */
export function chooseEnding(facts: EndingFacts): Ending {
  const { state, outcome, cause, isPastPivot } = facts
  switch (state) {
    case 'closing': {
      // Ending the item now would skip the call that was held back.
      if (facts.hasHeldBackCall) return { kind: 'replay' }
      if (facts.owesReplay && outcome.kind === 'returned' && cause === undefined) return { kind: 'replay' }
      // An error after the pivot compensates nothing, so the other calls may finish.
      const mayFinish = outcome.kind === 'threw' && isPastPivot
      return { kind: 'drain', abortsCalls: facts.hasOpenCalls && !mayFinish }
    }
    case 'drained':
      // A mismatch comes first, because only the matching code knows all compensations.
      if (facts.hasSkippedCall) return { kind: 'mismatch' }
      // The code may have caught the abort, so its outcome proves nothing.
      if (cause !== undefined) return { kind: 'compensate', cause }
      if (outcome.kind === 'returned') return { kind: 'complete', output: outcome.output }
      return endingAfterError(outcome.error, isPastPivot)
    default:
      return { kind: 'none' }
  }
}

/** A saga cannot compensate after its pivot, so an operator must decide. */
export function endingAfterError(error: unknown, isPastPivot: boolean): ItemEnding {
  return { kind: isPastPivot ? 'stuck' : 'fail', error }
}
