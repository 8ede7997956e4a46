import { whenAborted } from '../../core/time/abort.ts'
import { armLazily, cancelLazyArming } from '../../core/time/lazy-timers.ts'

/** An event that ends a wait: a deadline or an abort signal. */
export interface Expiry {
  readonly fired: boolean
  readonly reason: unknown
  /** Adds a listener and returns a function that removes it. Has no effect if `fired` is already true. */
  whenFired(listener: () => void): () => void
}

export function expiryOf(signal: AbortSignal): Expiry {
  return {
    get fired() {
      return signal.aborted
    },
    get reason() {
      return signal.reason
    },
    whenFired(listener) {
      signal.addEventListener('abort', listener, { once: true })
      return () => signal.removeEventListener('abort', listener)
    },
  }
}

/**
 * Fires when a transaction times out or the caller's signal aborts, whichever happens first.
 *
 * `signal` is created lazily, because an AbortSignal with listeners costs more CPU than a short transaction.
 * Code in the store should use `race` or `whenFired` instead.
 */
export class Deadline implements Expiry {
  #fired = false
  #reason: unknown
  #controller: AbortController | undefined
  /** Rejects the promise that `this.race()` returned most recently. */
  #stop: ((reason: unknown) => void) | undefined
  #listeners: Set<() => void> | undefined
  readonly ms: number
  readonly #makeReason: () => unknown
  #timer: NodeJS.Timeout | undefined
  #cleared = false
  readonly #unlink: (() => void) | undefined

  constructor(ms: number, makeReason: () => unknown, caller: AbortSignal | undefined) {
    this.ms = ms
    this.#makeReason = makeReason
    if (caller?.aborted) {
      this.fire(caller.reason)
      return
    }
    if (caller) this.#unlink = whenAborted(caller, () => this.fire(caller.reason))
    if (!armLazily(this, ms)) this.arm()
  }

  get fired(): boolean {
    return this.#fired
  }

  get reason(): unknown {
    return this.#reason
  }

  get signal(): AbortSignal {
    if (this.#controller === undefined) {
      // Start the timer now, so that the signal's listeners run in the caller's asynchronous context.
      this.arm()
      this.#controller = new AbortController()
      if (this.#fired) this.#controller.abort(this.#reason)
    }
    return this.#controller.signal
  }

  /**
   * Rejects with `reason` if the deadline fires before `promise` settles. Does not cancel the work.
   * Supports one call at a time, which is enough because the stages of a transaction are sequential.
   */
  race<T>(promise: Promise<T>): Promise<T> {
    return new Promise((resolve, reject) => {
      this.#stop = reject
      promise.then(resolve, reject)
      if (this.#fired) reject(this.#reason)
    })
  }

  whenFired(listener: () => void): () => void {
    this.#listeners ??= new Set()
    this.#listeners.add(listener)
    return () => this.#listeners?.delete(listener)
  }

  throwIfFired(): void {
    if (this.#fired) throw this.#reason
  }

  arm(): void {
    if (this.#cleared || this.#fired || this.#timer !== undefined) return
    this.#timer = setTimeout(() => this.fire(this.#makeReason()), this.ms)
  }

  clear(): void {
    this.#cleared = true
    if (this.#timer !== undefined) clearTimeout(this.#timer)
    else cancelLazyArming(this)
    this.#unlink?.()
  }

  /** Ends the transaction now. Has no effect if the deadline has already fired. */
  fire(reason: unknown): void {
    if (this.#fired) return
    this.#fired = true
    this.#reason = reason
    this.#controller?.abort(reason)
    this.#stop?.(reason)
    for (const listener of this.#listeners ?? []) listener()
  }
}
