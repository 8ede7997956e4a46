import { HoldfastError } from '../core/errors/errors.ts'
import { decodeResult } from '../core/validation/codec.ts'
import { ERASED_RESULT } from '../primitives/idempotency/record-key.ts'
import type { OutOfOrderCode } from './errors.ts'
import { COMPENSATED_MARK, decodeRefusal, decodeStepState } from './result-encoding.ts'
import { describeStepCall, forwardOf, type StepCall, type StepPhase } from './step.ts'

/**
 * Returns the rows that a call tries to insert. A compensation also tries to insert the row of the original
 * step, marked as compensated. That row blocks the step if it arrives late.
 */
export function stepRowsToInsert(
  phase: StepPhase,
): readonly { readonly phase: StepPhase; readonly result: string | null }[] {
  const own = { phase, result: null }
  return phase === 'compensate' || phase === 'cancel'
    ? [{ phase: forwardOf(phase), result: COMPENSATED_MARK }, own]
    : [own]
}

export type BarrierVerdict =
  /** The work must run. `forward` is the result of `do` or `try`. */
  | { readonly kind: 'run'; readonly forward: unknown }
  /** The call is a duplicate. */
  | { readonly kind: 'repeated'; readonly result: unknown }
  /** There is nothing to compensate. */
  | { readonly kind: 'nothing' }
  | { readonly kind: 'refuse'; readonly error: Error }
  /** The conflicting row was pruned between the insert and the read. The transaction must be retried. */
  | { readonly kind: 'again' }

/**
 * Tries to decide how to handle a call without reading the step's existing rows. Returns undefined if the
 * inserted rows are not enough to decide.
 */
export function verdictFromInserts(
  phase: StepPhase,
  inserted: ReadonlySet<StepPhase>,
): BarrierVerdict | undefined {
  if (!inserted.has(phase)) return undefined
  if (phase === 'do' || phase === 'try') return { kind: 'run', forward: undefined }
  if (phase !== 'confirm' && inserted.has(forwardOf(phase))) return { kind: 'nothing' }
  return undefined
}

/** Decides how to handle a call. `found` contains the rows of the step that existed before the call. */
export function decideStepCall(
  call: StepCall,
  inserted: ReadonlySet<StepPhase>,
  found: ReadonlyMap<StepPhase, string | null>,
): BarrierVerdict {
  const { phase } = call
  const early = verdictFromInserts(phase, inserted)
  if (early !== undefined) return early
  if ([...found.values()].includes(ERASED_RESULT))
    return {
      kind: 'refuse',
      error: new HoldfastError('DATA_ERASED', { subject: `step "${call.step}" of saga "${call.saga}"` }),
    }
  const own = found.get(phase)
  switch (phase) {
    case 'do':
    case 'try':
      return decideForward(call, own, found)
    case 'compensate':
    case 'cancel':
      return inserted.has(phase)
        ? decideCompensation(call, found.get(forwardOf(phase)), found)
        : repeated(own)
    case 'confirm':
      return inserted.has(phase) ? decideConfirmation(call, found) : repeated(own)
  }
}

function decideForward(
  call: StepCall,
  own: string | null | undefined,
  found: ReadonlyMap<StepPhase, string | null>,
): BarrierVerdict {
  const { phase } = call
  if (own === undefined) return { kind: 'again' }
  const stored = decodeStepState(own)
  if (stored.kind === 'compensated' || found.has(phase === 'do' ? 'compensate' : 'cancel')) {
    return outOfOrder('STEP_COMPENSATED', call)
  }
  if (stored.kind === 'refused') return { kind: 'refuse', error: decodeRefusal(stored.text) }
  return { kind: 'repeated', result: decodeResult(stored.text) }
}

function decideCompensation(
  call: StepCall,
  forward: string | null | undefined,
  found: ReadonlyMap<StepPhase, string | null>,
): BarrierVerdict {
  if (found.has('confirm')) return outOfOrder('STEP_CONFIRMED', call)
  if (forward === undefined) return { kind: 'again' }
  const stored = decodeStepState(forward)
  return stored.kind === 'result' ? { kind: 'run', forward: decodeResult(stored.text) } : { kind: 'nothing' }
}

function decideConfirmation(call: StepCall, found: ReadonlyMap<StepPhase, string | null>): BarrierVerdict {
  const tried = found.get('try')
  const stored = tried === undefined ? undefined : decodeStepState(tried)
  if (found.has('cancel') || stored?.kind === 'compensated') {
    return outOfOrder('STEP_COMPENSATED', call)
  }
  if (stored?.kind !== 'result') return outOfOrder('STEP_NOT_TRIED', call)
  return { kind: 'run', forward: decodeResult(stored.text) }
}

function outOfOrder(code: OutOfOrderCode, call: StepCall): BarrierVerdict {
  return { kind: 'refuse', error: new HoldfastError(code, { subject: describeStepCall(call) }) }
}

function repeated(own: string | null | undefined): BarrierVerdict {
  return own === undefined ? { kind: 'again' } : { kind: 'repeated', result: decodeResult(own) }
}
