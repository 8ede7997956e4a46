/**
 * The retry policy for message handlers.
 *
 * - If a handler throws or times out, the message is retried after a pause. The pause starts at
 *   `initialDelayMs` and doubles with each failure, up to `maxDelayMs`. Random jitter shortens it by up to
 *   half.
 * - After `maxAttempts` failed attempts, the message becomes a dead letter. A topic's own `maxAttempts`
 *   overrides the consumer's.
 * - After a MESSAGE_INVALID error, the message becomes a dead letter immediately.
 * - Failures of the store do not count as attempts. They are retried without limit, with the same pauses.
 * - Later messages of the key wait for the retry, unless the topic has `onFailure: 'skip'`.
 */
import { type RetryOptions, retryOption } from '../../core/validation/retry-option.ts'

export type ConsumerRetry = RetryOptions

export const consumerRetryOption = retryOption({
  defaults: { maxAttempts: 10, initialDelayMs: 100, maxDelayMs: 30_000 },
  attemptsLimit: 1_000,
})

export type HandlerRetryDecision =
  /** Retry after a pause that grows with `failures`. */
  | { readonly kind: 'retry'; readonly failures: number }
  /** Retry because the store failed. The attempt is not counted. */
  | { readonly kind: 'store-failed'; readonly failures: number }
  | { readonly kind: 'dead-letter' }
  /** Another process holds the partition now. */
  | { readonly kind: 'lost' }

interface HandlerFailure {
  readonly error: unknown
  /** The number of the failed attempt, starting at 1. */
  readonly attempt: number
  /** Consecutive failures of the store, including this one. */
  readonly storeFailures: number
}

const STORE_FAILURES: ReadonlySet<unknown> = new Set([
  'STORE_UNAVAILABLE',
  'STORE_CLOSED',
  'STORE_BUSY',
  'COMMIT_UNKNOWN',
])

/** Decides how to continue after a failed attempt. Uses no clock and no I/O. */
export function decideHandlerRetry(
  { error, attempt, storeFailures }: HandlerFailure,
  maxAttempts: number,
): HandlerRetryDecision {
  const code = codeOf(error)
  if (code === 'STALE_EPOCH') return { kind: 'lost' }
  if (isStoreFailure(error)) return { kind: 'store-failed', failures: storeFailures }
  if (code === 'MESSAGE_INVALID' || attempt >= maxAttempts) return { kind: 'dead-letter' }
  return { kind: 'retry', failures: attempt }
}

/**
 * Returns true if the error is a failure of the store rather than of the handler. A retry is safe even after
 * COMMIT_UNKNOWN, because the idempotency record shows whether the earlier attempt has committed.
 */
export function isStoreFailure(error: unknown): boolean {
  return STORE_FAILURES.has(codeOf(error))
}

function codeOf(error: unknown): unknown {
  return (error as { readonly code?: unknown } | undefined)?.code
}
