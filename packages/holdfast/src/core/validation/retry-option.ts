import * as v from 'valibot'
import type { Backoff } from '../time/backoff.ts'
import { count, durationMs, type EntriesOf, isAtMost } from './option-schemas.ts'

/** The `retry` option, which has this shape everywhere. */
export interface RetryOptions extends Backoff {
  /** The number of attempts, including the first. After the last one, a message becomes a dead letter. */
  readonly maxAttempts: number
}

/** Returns the schema of a `retry` option. `attemptsLimit` is the largest valid value of `maxAttempts`. */
export function retryOption({ defaults, attemptsLimit }: { defaults: RetryOptions; attemptsLimit: number }) {
  return v.optional(
    v.pipe(
      v.object({
        maxAttempts: v.optional(count(1, attemptsLimit), defaults.maxAttempts),
        initialDelayMs: v.optional(durationMs(), defaults.initialDelayMs),
        maxDelayMs: v.optional(durationMs(), defaults.maxDelayMs),
      } satisfies EntriesOf<RetryOptions>),
      isAtMost('initialDelayMs', 'maxDelayMs'),
    ),
    {},
  )
}
