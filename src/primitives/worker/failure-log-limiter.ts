const WINDOW_MS = 30_000
const WARNINGS_MAX = 3

/**
 * Limits how often the failures of one recurring task are logged. A persistent failure is logged immediately,
 * and then once per `WINDOW_MS`. An intermittent failure is logged at most `WARNINGS_MAX` times per window.
 */
export class FailureLogLimiter {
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

  /** Returns whether to log that the task works again. True only if its failure was logged. */
  recovered(): boolean {
    const shouldLog = this.#isLastLineWarning
    this.#isLastLineWarning = false
    return shouldLog
  }
}
