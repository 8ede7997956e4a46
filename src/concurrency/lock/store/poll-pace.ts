/**
 * Chooses the polling interval of a lock waiter that receives no notifications.
 *
 * Ordinary back-off would leave the lock idle: the next holder is the oldest waiter, so it would sleep
 * longest, and delay everyone behind it. Instead, a waiter estimates its remaining wait from how fast the
 * queue has moved, and sleeps for half of that time. If the queue has stopped moving, it sleeps for half of
 * the time since it last moved.
 */

export const POLL_MAX_MS = 200
/**
 * The minimum polling interval if the waiter is next in line, or if the queue has advanced during its wait.
 */
const NEAR_MIN_MS = 1
const FAR_MIN_MS = 5

/** All times are on the monotonic clock. */
export class PollPace {
  readonly #joinedAtMs: number
  #movedAtMs: number
  #blockers = 0
  /** The number of earlier entries that have left the lock's queue during this wait. */
  #passed = 0

  constructor(nowMs: number) {
    this.#joinedAtMs = this.#movedAtMs = nowMs
  }

  /** Returns the pause before the next poll. `blockers` is the number of entries that must leave before the waiter's turn. */
  next(blockers: number, nowMs: number): number {
    if (blockers < this.#blockers) {
      this.#passed += this.#blockers - blockers
      this.#movedAtMs = nowMs
    }
    this.#blockers = blockers
    const waitedMs = nowMs - this.#joinedAtMs
    // Estimate the remaining wait. The current holder counts as half a blocker, because on average it is
    // halfway through its work.
    const turnInMs = (waitedMs / (this.#passed + 1)) * (blockers - 0.5)
    const pauseMs = Math.min(waitedMs, Math.max(turnInMs, nowMs - this.#movedAtMs)) / 2
    const minMs = this.#passed > 0 || blockers === 1 ? NEAR_MIN_MS : FAR_MIN_MS
    return Math.min(Math.max(minMs, pauseMs), POLL_MAX_MS)
  }
}
