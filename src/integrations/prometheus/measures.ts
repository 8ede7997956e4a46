/** Definitions shared by the Prometheus and OpenTelemetry adapters. */
import type { ChannelCalls } from '../../core/diagnostics/channel-calls.ts'
import { systemClock } from '../../core/time/clock.ts'

/** The upper bounds of the histogram buckets in seconds, from OpenTelemetry's conventions for messaging. */
export const DURATION_BUCKETS = [0.005, 0.01, 0.025, 0.05, 0.075, 0.1, 0.25, 0.5, 0.75, 1, 2.5, 5, 7.5, 10]
export const WAIT_BUCKETS = [...DURATION_BUCKETS, 30, 60, 300, 3_600]

/**
 * Returns the seconds since each handled message was published. Skips a batch that contains duplicates,
 * because the event does not identify which messages are new.
 */
export function latenciesOf({ messages, result }: ChannelCalls['holdfast:handle']): number[] {
  if (result?.duplicates !== 0) return []
  const nowMs = systemClock.now()
  return messages
    .filter(({ publishedAtMs }) => publishedAtMs > 0) // messages from other producers may lack a timestamp
    .map(({ publishedAtMs }) => Math.max(0, nowMs - publishedAtMs) / 1_000)
}

export function lockOutcomeOf({ result }: ChannelCalls['holdfast:lock']): string {
  if (result === undefined) return 'failed'
  return result.acquired ? 'acquired' : 'busy'
}
