/** The one vocabulary of states. It imports nothing, because the studio's browser app uses it too. */

export const SAGA_STATES = [
  'scheduled',
  'queued',
  'running',
  'retrying',
  'waiting',
  'compensating',
  'stuck',
  'completed',
  'failed',
  'cancelled',
] as const

/**
 * The state of a job or a saga:
 * - `scheduled`: the delay of its start has not ended.
 * - `queued`: it is due, and waits for a worker, a limit, or the end of a pause.
 * - `running`: a worker runs an attempt. A saga also spends a wait of up to `parkDelayMs` in this state.
 * - `retrying`: an attempt has failed, and the next one has not begun.
 * - `waiting`: a saga sleeps, or waits for a signal, a reply, a child, or code that matches its journal.
 * - `compensating`: a saga runs or retries its compensations, or a job its `onFailure`.
 * - `stuck`: it needs an operator.
 * - `completed` (final): the code has returned.
 * - `failed` (final): it has given up or was refused. A saga has compensated.
 * - `cancelled` (final): somebody has cancelled or abandoned it.
 */
export type SagaState = (typeof SAGA_STATES)[number]

export const ENDED_STATES = ['completed', 'failed', 'cancelled'] as const satisfies readonly SagaState[]

/** In these states, a saga is still on its way to its result, and can be cancelled. */
export const FORWARD_STATES = [
  'scheduled',
  'queued',
  'running',
  'retrying',
  'waiting',
] as const satisfies readonly SagaState[]

export function hasEnded(state: SagaState): boolean {
  return ENDED_STATES.some((ended) => ended === state)
}

export function isForward(state: SagaState): boolean {
  return FORWARD_STATES.some((forward) => forward === state)
}

/** True if the saga continues without an operator. */
export function isInFlight(state: SagaState): boolean {
  return isForward(state) || state === 'compensating'
}

/** If a saga has several waits, the first in this list is the one that operators see. */
export const SAGA_WAITS = ['code', 'retry', 'reply', 'signal', 'child', 'timer'] as const

/**
 * What a saga waits for. The less obvious values are:
 * - `code`: the journal does not match the code, so the saga waits for a worker with another version.
 * - `retry`: a call or a compensation has failed, and will be retried.
 * - `reply`: the saga has sent a message.
 */
export type SagaWait = (typeof SAGA_WAITS)[number]

/** One entry of the column `waits`. */
export interface Wait {
  readonly for: SagaWait
  /** The name of the call or the signal, the id of the child, or the difference between journal and code. */
  readonly name: string
}
