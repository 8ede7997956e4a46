import type { Clock } from '../core/clock.ts'
import { HoldfastError } from '../core/errors.ts'
import type { Lease, LeaseRef } from './lease.ts'

/** A lease that `keepLeases` holds and renews. */
export interface HeldLease extends LeaseRef {
  readonly owner: string
  /**
   * Fires with LEASE_LOST if the lease is released or lost, and always a tenth of its duration before it can expire at
   * the store. Timers of a process that was paused fire late; `isHeld` does not.
   */
  readonly signal: AbortSignal
  /** Until this time on `store.clock.monotonic()` the lease is used. Each renewal extends it. */
  readonly usableUntilMs: number
  /**
   * Returns false after the deadline, even if no timer has fired yet. The process can be paused directly afterwards, so
   * this saves work but proves nothing. Only the epoch in the write does.
   */
  isHeld(): boolean
}

/** The lease as its keeper sees it. */
export class KeptLease implements HeldLease {
  readonly scope: string
  readonly name: string
  readonly owner: string
  readonly epoch: bigint
  readonly #clock: Clock
  readonly #lost = new AbortController()
  /** Ends the watch if the lease ends before its deadline. */
  readonly #ended = new AbortController()
  #usableUntilMs: number

  constructor(lease: Lease, clock: Clock) {
    this.scope = lease.scope
    this.name = lease.name
    this.owner = lease.owner
    this.epoch = lease.epoch
    this.#clock = clock
    this.#usableUntilMs = usableUntil(lease)
    void this.#watch()
  }

  get signal(): AbortSignal {
    return this.#lost.signal
  }

  get usableUntilMs(): number {
    return this.#usableUntilMs
  }

  isHeld(): boolean {
    if (!this.signal.aborted && this.#clock.monotonic() >= this.#usableUntilMs) {
      this.end('it was not renewed in time')
    }
    return !this.signal.aborted
  }

  /** Extends the deadline. A renewal that arrives after the deadline is ignored. */
  renewed(lease: Lease): void {
    if (this.isHeld()) this.#usableUntilMs = Math.max(this.#usableUntilMs, usableUntil(lease))
  }

  end(reason: string, cause?: unknown): void {
    if (this.signal.aborted) return
    const { scope, name, epoch } = this
    const options = cause === undefined ? {} : { cause }
    this.#ended.abort()
    this.#lost.abort(new HoldfastError('LEASE_LOST', { scope, name, epoch, reason }, options))
  }

  /** Sleeps until the deadline that is known at the time, so that a renewal needs no timer. */
  async #watch(): Promise<void> {
    try {
      while (this.isHeld()) {
        await this.#clock.sleep(
          Math.max(1, this.#usableUntilMs - this.#clock.monotonic()),
          this.#ended.signal,
        )
      }
    } catch {
      // The lease ended before its deadline.
    }
  }
}

/** The last tenth of the lease is left for late timers and for handlers that have to notice the signal. */
function usableUntil({ validUntilMs, ttlMs }: Lease): number {
  return validUntilMs - ttlMs / 10
}
