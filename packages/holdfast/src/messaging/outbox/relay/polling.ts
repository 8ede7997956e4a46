/**
 * How often a relay polls the outbox.
 *
 * A commit in the relay's own process or a notification wakes the relay immediately. Polls find all other commits.
 * The pause between two polls depends on the time since a poll last found such a commit:
 *
 * - For the first 200 ms, the pause is `minPollIntervalMs` (default 2 ms).
 * - After that, the pause is a fifth of the elapsed time. For example, it is 200 ms after one idle second.
 * - The pause never exceeds `maxPollIntervalMs` (default 1 s).
 *
 * By default, an idle relay therefore polls once per second. `PollInterval` in core/time/poll-interval.ts
 * does the arithmetic, because the store queue follows the same rule.
 */
import type { PollBounds } from '../../../core/time/poll-interval.ts'

export const RELAY_POLL_DEFAULTS = { minMs: 2, maxMs: 1_000 }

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

const READ_INTERVAL_MS = { normal: 2, busy: 4 }
const BUSY_FROM_ROWS = 8
const BACKLOG_FROM_ROWS = 100

/**
 * Returns the minimum interval between the starts of two reads. It applies to reads that a commit triggers,
 * not to polls.
 *
 * The interval lets one read serve many commits. It is longer under load, because reads then compete with the
 * application's inserts. It is at least `minMs`, but a backlog is read without any pause.
 */
export function readIntervalMs({
  rowsFound,
  batchSize,
  minMs = 0,
}: {
  rowsFound: number
  batchSize: number
  minMs?: number
}): number {
  if (rowsFound >= Math.min(BACKLOG_FROM_ROWS, batchSize)) return 0
  return Math.max(minMs, rowsFound < BUSY_FROM_ROWS ? READ_INTERVAL_MS.normal : READ_INTERVAL_MS.busy)
}
