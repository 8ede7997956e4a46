import { HoldfastError } from '../core/errors/errors.ts'
import type { Clock } from '../core/time/clock.ts'

/**
 * Lets a call take a shortcut that can fail the transaction, such as using remembered column types. If the call
 * requests a rerun, the attempt rolls back and the callback runs again, even if it catches or replaces the error.
 * Only a first attempt has this object, so a transaction is rerun at most once for this reason.
 */
export class Rerun {
  /** Set once a rerun has been requested. */
  reason: HoldfastError | undefined
  readonly #clock: Clock
  readonly #halfTimeMs: number

  constructor(clock: Clock, timeoutMs: number) {
    this.#clock = clock
    this.#halfTimeMs = clock.monotonic() + timeoutMs / 2
  }

  /** False if a second attempt might not get this far before the transaction times out. */
  get hasTime(): boolean {
    return this.#clock.monotonic() < this.#halfTimeMs
  }

  /** Returns the error that the call must throw. */
  request(cause: unknown): HoldfastError {
    this.reason = new HoldfastError('SERIALIZATION_FAILURE', undefined, { cause })
    return this.reason
  }
}
