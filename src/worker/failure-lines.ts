const WINDOW_MS = 30_000
const WARNINGS_MAX = 3

/**
 * Decides which failures of one kind of work are logged. A failure that lasts is logged immediately and then once in each
 * window. Work that fails and recovers in turn is logged at most `WARNINGS_MAX` times in a window.
 */
export class FailureLines {
  #windowEndMs = Number.NEGATIVE_INFINITY
  #warnings = 0
  #isLastLineWarning = false

  /** Returns whether to log this failure. */
  failed(nowMs: number): boolean {
    if (nowMs >= this.#windowEndMs) {
      this.#windowEndMs = nowMs + WINDOW_MS
      this.#warnings = 0
    } else if (this.#isLastLineWarning || this.#warnings >= WARNINGS_MAX) return false
    this.#warnings++
    this.#isLastLineWarning = true
    return true
  }

  /** Returns whether to log that the work succeeds again. */
  recovered(): boolean {
    const isNews = this.#isLastLineWarning
    this.#isLastLineWarning = false
    return isNews
  }
}
