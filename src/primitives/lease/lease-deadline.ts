/**
 * A `LeaseDeadline` is the holder's local view of a lease or lock: it lasts until a deadline, which renewals
 * extend.
 *
 * held ── renewed before the deadline ──► held
 * held ── deadline passed, taken over, or released ──► ended (final; `signal` fires)
 *
 * Invariant: a `LeaseDeadline` ends in this process before it can expire on the server. The deadline is
 * therefore on the monotonic clock, and counts from just before the request was sent. A timer alone is not
 * enough, because a process that was paused can run other code before its timers fire. So `isHeld` reads the
 * clock, and a late renewal is ignored.
 */
import type { Clock } from '../../core/time/clock.ts'
import { type Alarm, after } from '../../core/time/timer.ts'

/**
 * A safety margin for two rounding errors. The server rounds its clock to milliseconds when it grants a
 * lease, and again when it checks for expiry.
 */
export const ROUNDING_MS = 2
/** The smallest allowed `ttlMs`. With shorter times, the rounding of the server's clock would matter. */
export const TTL_MIN_MS = 50
/**
 * The holder stops using a lease or lock early, by this fraction of `ttlMs`. This leaves a margin for late
 * timers and slow handlers.
 */
const RESERVE = 0.1

export abstract class LeaseDeadline {
  readonly ttlMs: number
  readonly #leaseDeadlines: LeaseDeadlines<LeaseDeadline>
  #usableUntilMs: number
  /** Created on first use, because most callers never read `signal` and creating its error is expensive. */
  #lost: AbortController | undefined
  #ended: { readonly reason: string; readonly options: ErrorOptions } | undefined
  #failure: unknown

  constructor(
    leaseDeadlines: LeaseDeadlines<LeaseDeadline>,
    grant: { readonly ttlMs: number; readonly validUntilMs: number },
  ) {
    this.#leaseDeadlines = leaseDeadlines
    this.ttlMs = grant.ttlMs
    this.#usableUntilMs = this.#usable(grant.validUntilMs)
  }

  /** Creates the error that becomes `signal.reason`. */
  protected abstract lostError(reason: string, options: ErrorOptions): Error

  get usableUntilMs(): number {
    return this.#usableUntilMs
  }

  /** The time at which the shared timer must next check this lease or lock. */
  get dueAtMs(): number {
    return this.#usableUntilMs
  }

  /** Called at `dueAtMs` if the lease or lock is still held. */
  onDue?(): void

  get signal(): AbortSignal {
    if (this.#lost === undefined) {
      this.#lost = new AbortController()
      this.#fireIfEnded()
    }
    return this.#lost.signal
  }

  isHeld(): boolean {
    if (this.#leaseDeadlines.clock.monotonic() >= this.#usableUntilMs)
      this.end('it was not renewed in time', this.#failure)
    return this.#ended === undefined
  }

  renewed({ validUntilMs }: { readonly validUntilMs: number }): void {
    if (!this.isHeld()) return
    this.#failure = undefined
    this.#usableUntilMs = Math.max(this.#usableUntilMs, this.#usable(validUntilMs))
  }

  /** Saves the error. If the deadline passes without a renewal, it becomes `signal.reason.cause`. */
  renewalFailed(error: unknown): void {
    this.#failure = error
  }

  end(reason: string, cause?: unknown): void {
    if (this.#ended !== undefined) return
    this.#ended = { reason, options: cause === undefined ? {} : { cause } }
    this.#leaseDeadlines.delete(this)
    this.#fireIfEnded()
  }

  #fireIfEnded(): void {
    if (this.#ended !== undefined) this.#lost?.abort(this.lostError(this.#ended.reason, this.#ended.options))
  }

  #usable(validUntilMs: number): number {
    return validUntilMs - this.ttlMs * RESERVE
  }
}

/** The leases or locks that one owner holds. They share one timer, which keeps short-lived locks cheap. */
export class LeaseDeadlines<T extends LeaseDeadline> {
  readonly clock: Clock
  readonly #held = new Set<T>()
  #alarmAtMs = Number.POSITIVE_INFINITY
  #alarm: Alarm | undefined

  constructor(clock: Clock) {
    this.clock = clock
  }

  /**
   * Schedules a check of the lease or lock at its `dueAtMs`. Returns false if it is no longer held. Call this
   * method again if `dueAtMs` moves to an earlier time.
   */
  watch(leaseDeadline: T): boolean {
    if (!leaseDeadline.isHeld()) return false
    this.#held.add(leaseDeadline)
    this.#setAlarm(leaseDeadline.dueAtMs)
    return true
  }

  delete(leaseDeadline: T): void {
    this.#held.delete(leaseDeadline)
  }

  /** Stops the timer and returns all held leases or locks. The caller must end them. */
  clear(): T[] {
    const held = [...this.#held]
    this.#held.clear()
    this.#alarm?.cancel()
    this.#alarmAtMs = Number.POSITIVE_INFINITY
    return held
  }

  #setAlarm(atMs: number): void {
    if (atMs >= this.#alarmAtMs) return
    this.#alarm?.cancel()
    this.#alarmAtMs = atMs
    const inMs = Math.max(1, Math.ceil(atMs - this.clock.monotonic()))
    // With `idle`, this timer does not prevent the process from exiting while a lease or lock is held.
    this.#alarm = after(this.clock, inMs, () => this.#visit(), { idle: true })
  }

  #visit(): void {
    this.#alarmAtMs = Number.POSITIVE_INFINITY
    for (const leaseDeadline of [...this.#held]) {
      if (this.clock.monotonic() >= leaseDeadline.dueAtMs && leaseDeadline.isHeld()) leaseDeadline.onDue?.()
      this.watch(leaseDeadline)
    }
  }
}
