/**
 * How often a relay polls the outbox.
 *
 * A commit in the relay's own process or a notification wakes the relay immediately. Polls find all other commits.
 * The pause between two polls depends on the time since a poll last found such a commit:
 *
 * - For the first 200 ms, the pause is `minPollIntervalMs` (default 10 ms).
 * - After that, the pause is a fifth of the elapsed time. For example, it is 200 ms after one idle second.
 * - The pause never exceeds `maxPollIntervalMs` (default 1 s).
 *
 * By default, an idle relay therefore polls once per second. `PollInterval` in core/time/poll-interval.ts
 * does the arithmetic, because the store queue follows the same rule.
 */
import { collectingMs, PACE_MS, type PollBounds } from '../../../core/time/poll-interval.ts'

export const RELAY_POLL_DEFAULTS = { minMs: 10, maxMs: 1_000 }

/** How often a busy relay checks for delayed and parked messages. An idle relay checks with each poll. */
export const DUE_POLL_MS = 1_000

/** If polls are at least this far apart, each poll starts with the cheaper query `probeOutbox`. */
export const PROBE_FROM_MS = 100

/** Returns the shortest and the longest pause between two polls. */
export function relayPollBounds({
  minPollIntervalMs,
  maxPollIntervalMs,
}: {
  readonly minPollIntervalMs: number
  readonly maxPollIntervalMs?: number | undefined
}): PollBounds {
  return {
    minMs: minPollIntervalMs,
    maxMs: maxPollIntervalMs ?? Math.max(RELAY_POLL_DEFAULTS.maxMs, minPollIntervalMs),
  }
}

/**
 * The pause after an empty read. It is just long enough to keep a burst of notifications from causing one
 * read each.
 */
const AFTER_EMPTY_READ_MS = 2
const BACKLOG_FROM_ROWS = 100

/**
 * Returns the minimum interval between the start of a read that found `rowsFound` rows and the start of the next.
 *
 * A busy relay collects messages, so that one read and one request serve many commits. A message that arrives at
 * an idle relay is not held back, and a backlog is read without any pause. Otherwise, the interval is at least `minMs`.
 */
export function readIntervalMs(
  rowsFound: number,
  { batchSize, minPollIntervalMs }: { readonly batchSize: number; readonly minPollIntervalMs: number },
  minMs: number,
): number {
  if (rowsFound >= Math.min(BACKLOG_FROM_ROWS, batchSize)) return 0
  if (rowsFound === 0) return Math.max(minMs, AFTER_EMPTY_READ_MS)
  return Math.max(minMs, collectingMs(rowsFound, Math.min(PACE_MS, minPollIntervalMs)))
}
