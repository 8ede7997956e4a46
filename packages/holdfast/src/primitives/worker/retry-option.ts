import * as v from 'valibot'
import type { Backoff } from '../../core/time/backoff.ts'
import { count, durationMs, type EntriesOf, isAtMost } from '../../core/validation/option-schemas.ts'

/** The `retry` option of relays and consumers. */
export interface MessageRetry extends Backoff {
  /** After this many failed attempts, the message becomes a dead letter. */
  readonly attemptsMax: number
}

/** Returns the schema of a `retry` option. `attemptsLimit` is the largest valid value of `attemptsMax`. */
export function messageRetryOption({
  defaults,
  attemptsLimit,
}: {
  defaults: MessageRetry
  attemptsLimit: number
}) {
  return v.optional(
    v.pipe(
      v.object({
        attemptsMax: v.optional(count(1, attemptsLimit), defaults.attemptsMax),
        baseMs: v.optional(durationMs(), defaults.baseMs),
        capMs: v.optional(durationMs(), defaults.capMs),
      } satisfies EntriesOf<MessageRetry>),
      isAtMost('baseMs', 'capMs'),
    ),
    {},
  )
}
