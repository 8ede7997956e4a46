import type { Expiry } from './engine/deadline.ts'

/**
 * A first-in, first-out semaphore in which urgent waiters go before all others. The queue has no size limit,
 * because each waiting transaction has a deadline.
 */
export class PrioritySemaphore {
  readonly #permits: number
  #inUse = 0
  readonly #queue: (() => void)[] = []
  /** The number of urgent waiters. They are at the head of the queue. */
  #urgent = 0

  constructor(permits = 1) {
    this.#permits = permits
  }

  get free(): boolean {
    return this.#inUse < this.#permits && this.#queue.length === 0
  }

  get waiting(): number {
    return this.#queue.length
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
      const admit = (): void => {
        removeListener?.()
        resolve(this.#leaveOnce())
      }
      const removeListener = expiry?.whenFired(() => {
        const index = this.#queue.indexOf(admit)
        this.#queue.splice(index, 1)
        if (index < this.#urgent) this.#urgent -= 1
        reject(expiry.reason)
      })
      if (urgent) this.#queue.splice(this.#urgent++, 0, admit)
      else this.#queue.push(admit)
    })
  }

  /** A released permit goes directly to the next waiter, so that a new caller cannot take it first. */
  #leaveOnce(): () => void {
    let left = false
    return () => {
      if (left) return
      left = true
      const next = this.#queue.shift()
      if (this.#urgent > 0) this.#urgent -= 1
      if (next === undefined) this.#inUse -= 1
      else next()
    }
  }
}
