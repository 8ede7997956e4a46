/** How long a runner pauses after it has taken its share, so that the other runners can claim theirs. */
const PAUSE_MS = 150

/**
 * Spreads a burst over the runners. Otherwise the first one to wake would fill all its slots, and CPU-bound jobs would
 * share one core.
 *
 * A runner claims its share of the due items, and then pauses, so that other runners can take the rest. The
 * other runners may be busy, so this runner doubles its share each time it finds that items are still left.
 * The pause ends early when one of this runner's items leaves its slot, so that short jobs lose no time.
 */
export class FairShare {
  #factor = 1
  #resumeAtMs = 0

  /** Returns the number of items that the runner may claim. */
  of(due: number, runners: number): number {
    return Math.min(due, Math.ceil(due / Math.max(1, runners)) * this.#factor)
  }

  /** Returns the time for which the runner must not claim. */
  pauseMs(nowMs: number): number {
    return Math.max(0, this.#resumeAtMs - nowMs)
  }

  /**
   * Starts the pause, and doubles the next share. Call it if the runner has left due items to others,
   * although it has free slots.
   */
  leftSome(nowMs: number): void {
    this.#factor *= 2
    this.#resumeAtMs = nowMs + PAUSE_MS
  }

  leftNone(): void {
    this.#factor = 1
  }

  slotFreed(): void {
    this.#resumeAtMs = 0
  }
}
