import * as v from 'valibot'
import { functionOf } from '../../core/validation/option-schemas.ts'
import { type RetryOptions, retryOption } from '../../core/validation/retry-option.ts'

/**
 * The retry policy for message handlers.
 *
 * - If a handler throws or times out, the message is retried after a pause. The pause starts at
 *   `initialDelayMs` and doubles with each failure, up to `maxDelayMs`. Random jitter shortens it by up to
 *   half. If the error has a longer `retryAfterMs`, that delay is used instead.
 * - After `maxAttempts` failed attempts, the message becomes a dead letter. Later messages with its key then
 *   overtake it. To avoid that, the default policy retries for long enough to outlast an outage of several
 *   hours.
 * - After a MESSAGE_INVALID error, or an error with `final: true`, the message becomes a dead letter immediately.
 * - An attempt counts only if the message or its handler caused the failure. Other failures, and errors with
 *   `isUnavailable: true`, are retried without limit, with the same pauses.
 * - Later messages of the key wait for the retry, unless the consumer has `whileRetrying: 'skip'`.
 */
export interface ConsumerRetry extends RetryOptions {
  /**
   * Return true for errors of the handler that must not be retried. The message then becomes a dead letter at once. It is not
   * called for an outage of the database, or for an event whose type this worker does not declare.
   */
  readonly isFinal?: ((error: unknown) => boolean) | undefined
}

export const CONSUMER_RETRY: RetryOptions = { maxAttempts: 100, initialDelayMs: 100, maxDelayMs: 300_000 }

export const consumerRetryOption = retryOption({
  defaults: CONSUMER_RETRY,
  attemptsLimit: 1_000,
  more: { isFinal: v.optional(functionOf<(error: unknown) => boolean>()) },
})
