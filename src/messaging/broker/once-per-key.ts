import type { Clock } from '../../core/time/clock.ts'

/** Runs an action once per key and shares its result. After a failure the next caller runs it again. */
export class OncePerKey<T> {
  readonly #results = new Map<string, Promise<T>>()

  run(key: string, act: () => Promise<T>): Promise<T> {
    const known = this.#results.get(key)
    if (known !== undefined) return known
    const result = act()
    this.#results.set(key, result)
    result.catch(() => {
      if (this.#results.get(key) === result) this.#results.delete(key)
    })
    return result
  }

  forget(key: string): void {
    this.#results.delete(key)
  }

  clear(): void {
    this.#results.clear()
  }
}

/** The longest time until a publisher notices newly added partitions. */
const METADATA_MS = 10_000

/** Caches what a server reports about each topic. */
export class TopicCache<T> extends OncePerKey<T> {
  readonly #clock: Clock
  #expiresAtMs = 0

  constructor(clock: Clock) {
    super()
    this.#clock = clock
  }

  /**
   * Empties the cache if it is old. Call it between batches, so that the metadata does not change within a
   * batch.
   */
  expire(): void {
    const nowMs = this.#clock.monotonic()
    if (nowMs < this.#expiresAtMs) return
    this.#expiresAtMs = nowMs + METADATA_MS
    this.clear()
  }
}
