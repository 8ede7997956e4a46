/** How long polling stays at the shortest interval after a poll has found work. */
export const LINGER_MS = 200

/** An idle poller waits for its idle time divided by this number, such as 1 s after 5 s without work. */
export const IDLE_DIVISOR = 5

/** How long relays and the store queue collect messages between two reads. */
export const PACE_MS = 10
const BUSY_FROM_MESSAGES = 4

/** Returns the pause after a read. It is twice as long under load, because reads then compete with the application. */
export function collectingMs(messagesFound: number, paceMs = PACE_MS): number {
  return messagesFound < BUSY_FROM_MESSAGES ? paceMs : 2 * paceMs
}

export interface PollBounds {
  readonly minMs: number
  readonly maxMs: number
}

/**
 * Decides how often relays and the store queue poll for messages from other processes.
 *
 * - Busy: the interval is `minMs` until `LINGER_MS` after the last message. Even a steady stream has short
 *   gaps, and backing off during these gaps would delay every message.
 * - Idle: the interval is a fifth of the time since the last message, up to `maxMs`. The next message then
 *   waits a tenth of the idle time on average. Below `maxMs`, the number of polls grows only logarithmically.
 *
 * A new instance starts as idle. Set `found` only for messages from other processes. Local messages are
 * noticed without polling, so they should not shorten the interval.
 *
 * The class does no I/O. Callers pass in times from the monotonic clock.
 */
export class PollInterval {
  nextAtMs = 0
  #lastFoundMs: number | undefined
  #pauseMs = 0

  /** The time between the last poll and the next. */
  get pauseMs(): number {
    return this.#pauseMs
  }

  /** Records whether a poll found work, and schedules the next poll. */
  recordPoll(found: boolean, nowMs: number, { minMs, maxMs }: PollBounds): void {
    if (found) this.#lastFoundMs = nowMs
    this.#lastFoundMs ??= nowMs - LINGER_MS
    const idleMs = nowMs - this.#lastFoundMs
    const wantedMs = idleMs < LINGER_MS ? minMs : idleMs / IDLE_DIVISOR
    this.#pauseMs = Math.min(maxMs, Math.max(minMs, wantedMs))
    this.nextAtMs = nowMs + this.#pauseMs
  }

  /** Makes the next poll due immediately. */
  pollNow(): void {
    this.nextAtMs = 0
  }
}
