/** The input of `nextRelayStep`. Times are on the monotonic clock, and Infinity means never. */
export interface RelayState {
  readonly isStopping: boolean
  /** The number of messages that are being published, or are published but not yet deleted. */
  readonly inFlight: number
  /** Reads pause while `inFlight` exceeds this limit. */
  readonly maxInFlight: number
  /** The total size of the large payloads in flight. Reads pause while it exceeds `maxLargeBytes`. */
  readonly largeBytes: number
  readonly maxLargeBytes: number
  /** The number of partitions that may have unread messages and are neither busy nor paused. */
  readonly readable: number
  /** After a store failure, the relay pauses until this time. */
  readonly resumeAtMs: number
  /** The earliest time for the next read or poll. polling.ts explains the intervals. */
  readonly nextReadAtMs: number
  readonly nextPollAtMs: number
  /** The time of the next check for delayed and parked messages. */
  readonly nextDueAtMs: number
  /** The earliest time at which a paused partition resumes. */
  readonly nextResumeAtMs: number
}

type RelayStep =
  | { readonly kind: 'end' }
  | { readonly kind: 'start-due' }
  | { readonly kind: 'poll' }
  | { readonly kind: 'read' }
  | { readonly kind: 'wait'; readonly untilMs: number }

/**
 * Returns the relay's next step. Uses no clock and no I/O.
 *
 * - `start-due` starts the work on delayed and parked messages. It has priority, because it does not block
 *   the loop.
 * - `poll` reads all partitions, to find messages from other processes.
 * - `read` reads only the partitions that are known to have new messages.
 */
export function nextRelayStep(state: RelayState, nowMs: number): RelayStep {
  if (state.isStopping) return { kind: 'end' }
  if (nowMs < state.resumeAtMs) return { kind: 'wait', untilMs: state.resumeAtMs }
  if (nowMs >= state.nextDueAtMs) return { kind: 'start-due' }
  const hasRoom = state.inFlight <= state.maxInFlight && state.largeBytes <= state.maxLargeBytes
  const nextPollAtMs = Math.max(state.nextPollAtMs, state.nextReadAtMs)
  if (hasRoom && nowMs >= nextPollAtMs) return { kind: 'poll' }
  if (hasRoom && state.readable > 0 && nowMs >= state.nextReadAtMs) return { kind: 'read' }
  // If too many messages are in flight, do not set a timer for the next read. The loop wakes up anyway when a
  // batch has been published or deleted.
  const untilMs = Math.min(
    state.nextResumeAtMs,
    state.nextDueAtMs,
    hasRoom ? nextPollAtMs : Number.POSITIVE_INFINITY,
    hasRoom && state.readable > 0 ? state.nextReadAtMs : Number.POSITIVE_INFINITY,
  )
  return { kind: 'wait', untilMs }
}
