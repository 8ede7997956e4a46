/**
 * A semaphore that admits urgent waiters first, and all others in the order of their arrival. The queue has no size
 * limit, because each waiting transaction has a deadline.
 *
 * That deadline also covers the work. Under overload, the oldest waiter would therefore always begin just before its
 * deadline, and no transaction would finish. A signal does not tell when it will abort, so the semaphore learns from
 * expiries instead: if a caller from the queue expires while it has its permit, its work is wasted, and the time since
 * its arrival is remembered as a *patience*. Waiters whose age is close to a patience are passed over.
 *
 * - Nobody is passed over unless callers keep expiring with their permits. After some successes, the oldest waiter gets
 *   its turn again, which shows whether the overload has ended. If it has, the patiences are forgotten.
 * - Nobody is rejected, and no permit stays unused. If all waiters are close to a patience, the newest goes first.
 * - A waiter that outlasts a patience gets its place back, so short timeouts do not starve callers with long ones.
 * - Several patiences apply at once, so a quick abort does not erase what a long timeout has shown.
 *
 * See docs/design/connections.md for the simpler rules that fail.
 */
import { systemClock } from '../core/time/clock.ts'
import type { Expiry } from './engine/deadline.ts'

/**
 * A waiter needs this share of its patience to finish, or this many average holding times if that is longer.
 * The margin has to cover late timers, but a larger one fails more callers after a stall.
 */
const NEEDED_SHARE = 1 / 16
const NEEDED_HOLDS = 3
/** Timers fire late, so equal timeouts expire at ages that differ by up to this share. */
const TOLERANCE = 1 / 8
/** The weight of the latest holding time in the average. */
const HOLD_WEIGHT = 1 / 8
/** This many callers that finish in time make up for one that expires with its permit. */
const SUCCESSES_PER_WASTE = 16

interface Waiter {
  readonly sinceMs: number
  readonly canExpire: boolean
  admit(): void
}

export class PrioritySemaphore {
  readonly permits: number
  #inUse = 0
  readonly #urgent: Waiter[] = []
  /** The other waiters, oldest first. */
  readonly #queue: Waiter[] = []
  /** Longest first. */
  #patiencesMs: number[] = []
  /**
   * The successes that are still needed to make up for the last two expiries with a permit. Waiters are passed over
   * while this is more than a single expiry would cause.
   */
  #successesOwed = 0
  /** Successes only count from this time on. A rollback can take as long as dozens of short transactions. */
  #rollbackPaidAtMs = 0
  /** How long callers from the queue have recently held their permits, on average. */
  #holdMs = 0

  constructor(permits = 1) {
    this.permits = permits
  }

  get free(): boolean {
    return this.#inUse < this.permits && this.waiting === 0
  }

  get waiting(): number {
    return this.#urgent.length + this.#queue.length
  }

  /** Acquires a permit if one is free. Returns an idempotent function that releases the permit. */
  tryEnter(): (() => void) | undefined {
    if (!this.free) return undefined
    this.#inUse += 1
    return this.#leaveOnce()
  }

  /** Waits for a permit. If `expiry` fires first, leaves the queue and rejects with its reason. */
  async enter(expiry?: Expiry, { urgent = false } = {}): Promise<() => void> {
    if (expiry?.fired) throw expiry.reason
    const leave = this.tryEnter()
    if (leave !== undefined) return leave
    return new Promise((resolve, reject) => {
      const queue = urgent ? this.#urgent : this.#queue
      let admittedAtMs: number | undefined
      let expiredAtMs: number | undefined
      const onLeave = (): void => {
        removeListener?.()
        const nowMs = systemClock.monotonic()
        if (expiredAtMs !== undefined)
          this.#rollbackPaidAtMs = nowMs + SUCCESSES_PER_WASTE * (nowMs - expiredAtMs)
        else if (nowMs >= this.#rollbackPaidAtMs) this.#recordSuccess()
        this.#holdMs += HOLD_WEIGHT * (nowMs - (admittedAtMs as number) - this.#holdMs)
      }
      const waiter: Waiter = {
        sinceMs: systemClock.monotonic(),
        canExpire: expiry !== undefined,
        admit: () => {
          admittedAtMs = systemClock.monotonic()
          resolve(this.#leaveOnce(onLeave))
        },
      }
      const removeListener = expiry?.whenFired(() => {
        expiredAtMs = systemClock.monotonic()
        if (admittedAtMs === undefined) {
          queue.splice(queue.indexOf(waiter), 1)
          reject(expiry.reason)
        } else if (!urgent) this.#recordWaste(waiter)
      })
      queue.push(waiter)
    })
  }

  /** A released permit goes directly to the next waiter, so that a new caller cannot take it first. */
  #leaveOnce(onLeave?: () => void): () => void {
    let left = false
    return () => {
      if (left) return
      left = true
      onLeave?.()
      const next = this.#urgent.shift() ?? this.#takeNext()
      if (next === undefined) this.#inUse -= 1
      else next.admit()
    }
  }

  /** The new patience replaces similar ones, which keeps the list short. */
  #recordWaste({ sinceMs }: Waiter): void {
    const ms = systemClock.monotonic() - sinceMs
    this.#successesOwed = Math.min(this.#successesOwed, SUCCESSES_PER_WASTE) + SUCCESSES_PER_WASTE
    this.#patiencesMs = this.#patiencesMs
      .filter((otherMs) => Math.abs(otherMs - ms) > (ms * TOLERANCE) / 2)
      .concat(ms)
      .sort((a, b) => b - a)
  }

  #recordSuccess(): void {
    if (this.#successesOwed === 0) return
    this.#successesOwed -= 1
    if (this.#successesOwed === 0) this.#patiencesMs = []
  }

  /** Removes the oldest waiter that is not about to expire. */
  #takeNext(): Waiter | undefined {
    const queue = this.#queue
    if (queue.length === 0 || this.#successesOwed <= SUCCESSES_PER_WASTE) return queue.shift()
    const nowMs = systemClock.monotonic()
    let index = 0
    for (const ms of this.#patiencesMs) {
      const ageMs = nowMs - (queue[index] as Waiter).sinceMs
      const maxAgeMs = ms - Math.max(NEEDED_SHARE * ms, NEEDED_HOLDS * this.#holdMs)
      if (ageMs > maxAgeMs && ageMs <= ms * (1 + TOLERANCE)) index = firstSince(queue, nowMs - maxAgeMs)
    }
    // A waiter without an expiry never overtakes, because closing a store relies on it to wait for all earlier callers.
    return index > 0 && queue[index]?.canExpire ? queue.splice(index, 1)[0] : queue.shift()
  }
}

/** Finds the first waiter that arrived at `ms` or later by binary search. Returns the last index if there is none. */
function firstSince(queue: readonly Waiter[], ms: number): number {
  let [low, high] = [0, queue.length - 1]
  while (low < high) {
    const middle = (low + high) >>> 1
    if ((queue[middle] as Waiter).sinceMs < ms) low = middle + 1
    else high = middle
  }
  return low
}
