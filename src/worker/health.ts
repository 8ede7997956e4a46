/**
 * - `starting`: it has not worked yet, for example because the database is not available.
 * - `working`: it works, or is idle and ready to work.
 * - `waiting`: it has worked, and now retries after failures.
 * - `failed`: it has ended with an error that waiting cannot fix.
 * - `stopped`: `stop` was called.
 */
export type HealthState = 'starting' | 'working' | 'waiting' | 'failed' | 'stopped'

export interface Health {
  readonly state: HealthState
  /** When the state began. */
  readonly since: Date
  readonly lastSuccess: Date | undefined
  /** Code and message of the last failure, also if the part has recovered. */
  readonly lastError: string | undefined
}
