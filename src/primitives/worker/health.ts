/**
 * The state of a background part, such as a relay or a consumer:
 * - `starting`: the part has not completed its start-up yet, for example because the database is unavailable.
 * - `working`: the part is processing work, or is idle and ready.
 * - `waiting`: the part worked earlier, and is now retrying after a failure.
 * - `failed`: the part has ended with an error that a retry cannot fix.
 * - `stopped`: the part has ended after a call of `stop`.
 */
export type HealthState = 'starting' | 'working' | 'waiting' | 'failed' | 'stopped'

export interface Health {
  readonly state: HealthState
  /** The time at which the background worker entered this state. */
  readonly since: Date
  readonly lastSuccess: Date | undefined
  /** The code and message of the last failure. Remains set after the worker has recovered. */
  readonly lastError: string | undefined
}
