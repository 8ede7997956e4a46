/** How long the other runners get to claim their shares. */
const PAUSE_MS = 150

/**
 * Spreads a burst over the runners. Otherwise the first one to wake would fill all its slots, and jobs that compute
 * would share one processor.
 *
 * A runner claims its share of the due items, and leaves the rest for a moment. The others may be busy, so its
 * share doubles each time that items remain. The pause ends when one of its items has left its slot, so that short
 * jobs lose no time.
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

  /** Call it if the runner has left items for which it has slots. */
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
