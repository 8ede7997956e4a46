import type { Clock } from '../../core/time/clock.ts'
import { CLOCK_TOLERANCE_MS } from '../../core/time/clock-tolerance.ts'

/** Estimates the time on the store's clock, from the responses to a runner's polls. */
export class StoreTime {
  readonly #clock: Clock
  /** The store's clock minus the monotonic clock of this process. Undefined before the first poll. */
  #offsetMs: number | undefined

  constructor(clock: Clock) {
    this.#clock = clock
  }

  nowMs(): number {
    const clock = this.#clock
    return Math.floor(this.#offsetMs === undefined ? clock.now() : clock.monotonic() + this.#offsetMs)
  }

  /**
   * Updates the estimate with `storeMs`, the store's time in a response that has just arrived. `askedAtMs` is the time
   * of the request, on the monotonic clock.
   */
  observe(storeMs: number, askedAtMs: number): { readonly wasSetBack: boolean } {
    // The store has read its clock between the request and the response, which gives a range for the offset. The former
    // offset stays if it is within that range. Otherwise each slow response would shift the estimate, and could end a
    // delay early.
    const minMs = storeMs - this.#clock.monotonic()
    const maxMs = storeMs - askedAtMs
    const formerMs = this.#offsetMs
    this.#offsetMs = Math.round(Math.min(maxMs, Math.max(minMs, formerMs ?? (minMs + maxMs) / 2)))
    return { wasSetBack: formerMs !== undefined && this.#offsetMs < formerMs - CLOCK_TOLERANCE_MS }
  }
}
