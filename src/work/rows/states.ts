/**
 * The names of the states of work, for the engine and for all tools. This file imports nothing, because the
 * studio's browser app uses it too.
 */

export const WORK_STATES = [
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
 * The state of a job or another work item:
 * - `scheduled`: it was started with a delay, which has not passed yet.
 * - `queued`: it is due, and waits for a worker, a limit, or the end of a pause.
 * - `running`: a worker runs an attempt, or keeps the item in memory during a wait. See `parkDelayMs`.
 * - `retrying`: an attempt has failed, and the next one has not begun.
 * - `waiting`: it sleeps, or waits for a signal, a reply, a child, or code that matches its journal.
 * - `compensating`: it runs or retries its `onFailure` or its compensations.
 * - `stuck`: it needs an operator.
 * - `completed` (final): the code has returned.
 * - `failed` (final): it will not be retried, because of an error or a refusal. Its `onFailure` or its compensations
 *   have run.
 * - `cancelled` (final): somebody has cancelled or abandoned it.
 */
export type WorkState = (typeof WORK_STATES)[number]

export const ENDED_STATES = ['completed', 'failed', 'cancelled'] as const satisfies readonly WorkState[]

/** In these states, an item is still on its way to its result, and can be cancelled. */
export const FORWARD_STATES = [
  'scheduled',
  'queued',
  'running',
  'retrying',
  'waiting',
] as const satisfies readonly WorkState[]

export function hasEnded(state: WorkState): boolean {
  return ENDED_STATES.some((ended) => ended === state)
}

export function isForward(state: WorkState): boolean {
  return FORWARD_STATES.some((forward) => forward === state)
}

/** True if the item continues without an operator. */
export function isInFlight(state: WorkState): boolean {
  return isForward(state) || state === 'compensating'
}

/** If an item has several waits, the first in this list is the one that operators see. */
export const WORK_WAITS = ['code', 'retry', 'reply', 'signal', 'child', 'timer'] as const

/**
 * What an item waits for. The less obvious values are:
 * - `code`: the journal does not match the code, or the schema rejects the input. The item waits for a worker with
 *   another version.
 * - `retry`: a call or a compensation has failed, and will be retried.
 * - `reply`: the saga has sent a message.
 */
export type WorkWait = (typeof WORK_WAITS)[number]

/** One entry of the column `waits`. */
export interface Wait {
  readonly for: WorkWait
  /** The name of the call or the signal, the id of the child, or what keeps the code from running. */
  readonly name: string
  /** Set if the item waits for code because the worker's schema has rejected its input. */
  readonly isInputRefused?: true
}
