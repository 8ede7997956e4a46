import { setTimeout as delay } from 'node:timers/promises'

/**
 * The source of time and randomness. Tests and the race explorer replace it to control both.
 *
 * All values are in milliseconds. Use `now` for timestamps. Use `monotonic`, which never jumps, for durations
 * and deadlines. The store's clock, not this clock, decides whether a lease has expired.
 */
export interface Clock {
  now(): number
  monotonic(): number
  /** Resolves after `ms`. Rejects with `signal.reason` if the signal aborts first. */
  sleep(ms: number, signal?: AbortSignal): Promise<void>
  /** Returns a uniformly distributed number in [0, 1). */
  random(): number
}

export const systemClock: Clock = {
  now: () => Date.now(),
  monotonic: () => performance.now(),
  async sleep(ms, signal) {
    try {
      await delay(ms, undefined, signal ? { signal } : {})
    } catch (error) {
      throw signal?.aborted ? signal.reason : error
    }
  },
  random: () => Math.random(),
}
