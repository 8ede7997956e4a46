import { hashToUuid } from '../core/text/uuid.ts'
/**
 * An ordinary step has the phases `do` and `compensate`. A reservation has `try`, then `confirm` or `cancel`.
 */
export type StepPhase = 'do' | 'compensate' | 'try' | 'confirm' | 'cancel'

export const STEP_PHASES: readonly StepPhase[] = ['do', 'compensate', 'try', 'confirm', 'cancel']

/** Identifies a call. A later call with the same saga, step and phase is a duplicate. */
export interface StepCall {
  /** The saga's id, unique among all callers of the participant. At most 400 characters. */
  readonly saga: string
  /** The step's name, unique within the saga. At most 150 characters. */
  readonly step: string
  /** The phase of the step to run. */
  readonly phase: StepPhase
  /** The epoch of the lease under which the saga runs. A later attempt never has a lower epoch. */
  readonly epoch: bigint
  /**
   * Set this in a compensation if you know that the step has succeeded. A participant without a record of the
   * step then throws STEP_NOT_TRIED, instead of reporting that there was nothing to compensate.
   */
  readonly applied?: boolean | undefined
}

export const SAGA_MAX = 400
export const STEP_MAX = 150

/** Returns the step's first phase: `do` for an ordinary step, or `try` for a reservation. */
export function forwardOf(phase: StepPhase): 'do' | 'try' {
  return phase === 'do' || phase === 'compensate' ? 'do' : 'try'
}

export function isForward(phase: StepPhase): phase is 'do' | 'try' {
  return phase === 'do' || phase === 'try'
}

export function describeStepCall({ saga, step, phase }: StepCall): string {
  return `${describePhase(phase, step)} of saga "${saga}"`
}

const PHASE_NOUNS = { compensate: 'compensation', confirm: 'confirmation', cancel: 'cancellation' }

/** Names a phase for operators, such as `the compensation of step "charge"`. */
export function describePhase(phase: StepPhase, step: string): string {
  return isForward(phase) ? `step "${step}"` : `the ${PHASE_NOUNS[phase]} of step "${step}"`
}

/** The key is a hash, because services limit the length and the characters of idempotency keys. */
export function idempotencyKey(caller: string, step: string, phase: StepPhase): string {
  return hashToUuid(`${caller}\n${step}\n${phase === 'try' ? 'do' : phase}`)
}
