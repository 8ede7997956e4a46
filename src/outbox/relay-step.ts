/** What the relay knows when it decides. Times are on the monotonic clock; Infinity means never. */
export interface RelayState {
  readonly isStopping: boolean
  /** Messages that are being published, or that the broker has stored and that are not deleted yet. */
  readonly inFlight: number
  /** The relay reads a further batch if at most this many messages are in flight. */
  readonly inFlightMax: number
  /** Bytes of the large payloads that are being published, with the same limit. */
  readonly largeBytes: number
  readonly largeBytesMax: number
  /** Partitions that may have messages and from which nothing is being published. */
  readonly readable: number
  /** While the store is unavailable, the relay does not use it before this time. */
  readonly resumeAtMs: number
  /** Shortly after the last read, unless more messages wait. */
  readonly nextReadAtMs: number
  readonly nextPollAtMs: number
  /** When delayed or parked messages may be due. */
  readonly nextDueAtMs: number
  /** When the next paused partition may be read again. */
  readonly nextResumeAtMs: number
}

export type RelayStep =
  | { readonly kind: 'end' }
  | { readonly kind: 'start-due' }
  | { readonly kind: 'poll' }
  | { readonly kind: 'read' }
  | { readonly kind: 'wait'; readonly untilMs: number }

/**
 * Returns the relay's next step. Uses no clock and no I/O.
 *
 * `read` reads the partitions in which messages were announced. `poll` reads all partitions, for messages of other
 * processes. `start-due` comes first because it takes no time: its work runs beside the reads.
 */
export function nextRelayStep(state: RelayState, nowMs: number): RelayStep {
  if (state.isStopping) return { kind: 'end' }
  if (nowMs < state.resumeAtMs) return { kind: 'wait', untilMs: state.resumeAtMs }
  if (nowMs >= state.nextDueAtMs) return { kind: 'start-due' }
  const hasRoom = state.inFlight <= state.inFlightMax && state.largeBytes <= state.largeBytesMax
  if (hasRoom && nowMs >= state.nextPollAtMs) return { kind: 'poll' }
  if (hasRoom && state.readable > 0 && nowMs >= state.nextReadAtMs) return { kind: 'read' }
  // Without room, the end of a publish or a delete rings the bell.
  const untilMs = Math.min(
    state.nextResumeAtMs,
    state.nextDueAtMs,
    hasRoom ? state.nextPollAtMs : Number.POSITIVE_INFINITY,
    hasRoom && state.readable > 0 ? state.nextReadAtMs : Number.POSITIVE_INFINITY,
  )
  return { kind: 'wait', untilMs }
}
