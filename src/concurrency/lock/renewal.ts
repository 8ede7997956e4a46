/**
 * Renews a held lock, and decides when it is lost.
 *
 * The holder's process renews its locks automatically. All locks of one `createLocks` share a timer
 * (`LeaseDeadlines`). When a third of `ttlMs` has passed, the timer calls `onDue`, which sends
 * `engine.renew`. A renewal times out after another third of `ttlMs`. Failed renewals are retried with
 * back-off until the deadline.
 *
 * The deadline (`usableUntilMs`) is 90% of `ttlMs` after the last successful request or renewal was sent. It
 * is measured on the local monotonic clock. The holder therefore stops before the engine can expire the lock.
 *
 * A lock ends in one of three ways:
 * - The deadline passes, because renewals failed or the process was paused or busy.
 * - A renewal finds that the entry is gone: it expired, an operator released it, or the engine lost it.
 * - The application calls `release` or `locks.close` (open-calls.ts).
 *
 * In each case `signal` fires with LOCK_LOST, `isHeld` returns false, and renewals stop. This is final: a
 * late reply to a renewal does not revive the lock. If the process is killed, the engine frees the lock
 * within `ttlMs`.
 *
 * A process can be paused between `isHeld` and a write, while another process acquires the lock. Only a fence
 * can reject that write. The base class `LeaseDeadline`, which leases use too, implements the deadline and
 * the signal.
 */

import { asOwnWork } from '../../core/diagnostics/channels.ts'
import type { Log } from '../../core/diagnostics/log.ts'
import { HoldfastError } from '../../core/errors/errors.ts'
import { backoffMs } from '../../core/time/backoff.ts'
import { within } from '../../core/time/timer.ts'
import { LeaseDeadline, type LeaseDeadlines } from '../../primitives/lease/lease-deadline.ts'
import type { LockEngine, LockGrant, LockMode, LockRequest } from './engine.ts'
import { nonRetryableError } from './errors.ts'
import type { Fencing } from './fencing.ts'
import type { HeldLock } from './held-lock.ts'
import type { LockObserver } from './observer.ts'
import { LOCK_REPLY_TIMEOUT_MS } from './withdraw.ts'

/** Shared by all locks from one `createLocks` call. */
export interface LockKeeper {
  readonly engine: LockEngine
  readonly log: Log
  readonly leaseDeadlines: LeaseDeadlines<KeptLock>
}

export const RELEASED = 'it was released'

/** A held lock. It renews itself after a third of its time to live, and retries until its deadline. */
export class KeptLock extends LeaseDeadline implements HeldLock {
  readonly name: string
  readonly mode: LockMode
  readonly holder: string
  readonly token: bigint
  readonly recordedAs: string | undefined
  /** Set for an exclusive lock, unless it has no database. */
  fencing: Fencing | undefined
  /** True once its holder has released it. The engine may not have been told yet. */
  isReleased = false
  /**
   * Called when the lock is lost, or as soon as a new request would reach the engine after this lock's
   * release. A pipelined engine need not have replied to the release by then.
   */
  onFreed: (() => void) | undefined
  /** Called when the lock is lost, or when its release has finished. */
  onEnded: (() => void) | undefined
  readonly #keeper: LockKeeper
  readonly #request: LockRequest
  readonly #observer: LockObserver | undefined
  /** The time of the next renewal. It is `Infinity` while a renewal is in flight. */
  #renewAtMs: number
  #failures = 0
  /** The number of transactions and writes that delay the release. */
  #keepers = 0
  #isKeepable = true
  #isReleaseDue = false
  #releasing: Promise<boolean> | undefined

  constructor(
    keeper: LockKeeper,
    request: LockRequest,
    grant: LockGrant,
    observer: LockObserver | undefined,
  ) {
    super(keeper.leaseDeadlines, grant)
    this.name = request.name
    this.mode = request.mode
    this.holder = request.holder
    this.token = grant.token
    this.recordedAs = grant.recordedAs
    this.#keeper = keeper
    this.#request = request
    this.#observer = observer
    this.#renewAtMs = this.#renewalTime(grant.validUntilMs)
  }

  override get dueAtMs(): number {
    return Math.min(this.#renewAtMs, this.usableUntilMs)
  }

  override onDue(): void {
    this.#renewAtMs = Number.POSITIVE_INFINITY
    void asOwnWork(() => this.#renew())
  }

  override end(reason: string, cause?: unknown): void {
    super.end(reason, cause)
    if (reason !== RELEASED && this.#releasing === undefined) this.#report()
  }

  /** Delays the release until the returned function is called, so that a write that was not awaited is still protected. */
  keep(): () => Promise<void> {
    this.#keepers += 1
    return async () => {
      this.#keepers -= 1
      await this.#releaseIfDue()
    }
  }

  /** Lets the release take effect at once, because the work that keeps the lock is waiting for it. */
  stopKeeping(): void {
    this.#isKeepable = false
    void this.#releaseIfDue()
  }

  get #isKept(): boolean {
    return this.#keepers > 0 && this.#isKeepable && this.isHeld()
  }

  async #releaseIfDue(): Promise<void> {
    if (!this.#isReleaseDue || this.#isKept) return
    this.#isReleaseDue = false
    await this.#releaseNow().catch((error: unknown) => this.#warn(error))
  }

  /** Asks the engine whether this holder still has the lock. */
  async confirm(): Promise<boolean> {
    const { engine } = this.#keeper
    try {
      return (await within(engine.clock, LOCK_REPLY_TIMEOUT_MS, engine.renew(this.#request))) !== undefined
    } catch (cause) {
      if (!this.isHeld()) return false // a pause has outlasted both the request and the lock
      throw this.#unavailable('renew', cause)
    }
  }

  release(): Promise<boolean> {
    this.isReleased = true
    this.#isReleaseDue = this.#isKept
    return this.#isReleaseDue ? Promise.resolve(true) : this.#releaseNow()
  }

  #releaseNow(): Promise<boolean> {
    this.#releasing ??= this.#release().finally(() => this.#report())
    if (this.#keeper.engine.isPipelined) this.onFreed?.()
    return this.#releasing
  }

  /** Never rejects, so that a failed release cannot hide an error from the `await using` block. */
  async [Symbol.asyncDispose](): Promise<void> {
    await this.release().catch((error: unknown) => this.#warn(error))
  }

  #warn(error: unknown): void {
    this.#keeper.log.warn('could not release a lock; it expires by itself', { lock: this.name, error })
  }

  protected lostError(reason: string, options: ErrorOptions): Error {
    return new HoldfastError('LOCK_LOST', { name: this.name, token: this.token, reason }, options)
  }

  #report(): void {
    this.onFreed?.()
    this.onEnded?.()
  }

  async #renew(): Promise<void> {
    const { engine, log, leaseDeadlines } = this.#keeper
    const { clock } = engine
    try {
      const renewal = await within(clock, Math.ceil(this.ttlMs / 3), engine.renew(this.#request))
      this.#observer?.succeeded()
      if (renewal === undefined) return this.end('it has expired at the engine, or was released by force')
      this.renewed(renewal)
      this.#failures = 0
      this.#renewAtMs = this.#renewalTime(renewal.validUntilMs)
    } catch (cause) {
      const error = nonRetryableError(engine, cause) ?? cause
      this.renewalFailed(error)
      this.#failures += 1
      this.#renewAtMs =
        clock.monotonic() +
        backoffMs(this.#failures, { initialDelayMs: 25, maxDelayMs: this.ttlMs / 6 }, clock)
      if (this.#observer !== undefined) this.#observer.failed(error)
      else if (this.#failures === 1)
        log.warn('could not renew a lock; retrying', { lock: this.name, error, isRetried: true })
    }
    leaseDeadlines.watch(this)
  }

  async #release(): Promise<boolean> {
    const wasHeld = this.isHeld()
    this.end(RELEASED)
    const { engine } = this.#keeper
    try {
      // Send the release even if the lock was lost, because its entry may still exist at the engine.
      const existed = await within(
        engine.clock,
        Math.min(LOCK_REPLY_TIMEOUT_MS, this.ttlMs),
        engine.release(this.#request),
      )
      return wasHeld && existed
    } catch (cause) {
      throw this.#unavailable('release', cause)
    }
  }

  #unavailable(action: 'renew' | 'release', cause: unknown): Error {
    return (
      nonRetryableError(this.#keeper.engine, cause) ??
      new HoldfastError('LOCK_ENGINE_UNAVAILABLE', { action, name: this.name }, { cause })
    )
  }

  #renewalTime(validUntilMs: number): number {
    return validUntilMs - (this.ttlMs * 2) / 3
  }
}
