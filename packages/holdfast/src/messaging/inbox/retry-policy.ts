import { type RetryOptions, retryOption } from '../../core/validation/retry-option.ts'

/**
 * The retry policy for message handlers.
 *
 * - If a handler throws or times out, the message is retried after a pause. The pause starts at
 *   `initialDelayMs` and doubles with each failure, up to `maxDelayMs`. Random jitter shortens it by up to
 *   half. If the error has a longer `retryAfterMs`, that wins, up to twelve hours.
 * - After `maxAttempts` failed attempts, the message becomes a dead letter. Later messages of its key then
 *   pass it, so the default outlasts an outage of several hours.
 * - After a MESSAGE_INVALID error, the message becomes a dead letter immediately.
 * - An attempt counts only if the message or its handler caused the failure. Other failures are retried without
 *   limit, with the same pauses.
 * - Later messages of the key wait for the retry, unless the consumer has `onFailure: 'skip'`.
 */
export type ConsumerRetry = RetryOptions

export const CONSUMER_RETRY: RetryOptions = { maxAttempts: 100, initialDelayMs: 100, maxDelayMs: 300_000 }

export const consumerRetryOption = retryOption({ defaults: CONSUMER_RETRY, attemptsLimit: 1_000 })
