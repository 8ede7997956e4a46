import * as v from 'valibot'
import { isHoldfastError } from '../../../core/errors/errors.ts'
import { type Backoff, backoffMs } from '../../../core/time/backoff.ts'
import type { Clock } from '../../../core/time/clock.ts'
import { count, durationMs, type EntriesOf, functionOf } from '../../../core/validation/option-schemas.ts'

/** Controls the retries of a step or of its compensation. */
export interface RetryPolicy {
  /**
   * The maximum number of attempts: by default 5 for a step, and 1,000 for a compensation or confirmation.
   * Attempts that fail because the participant is unavailable do not count.
   */
  readonly maxAttempts?: number
  /** The delay before the first retry (default 200). It doubles with each retry, with jitter. */
  readonly initialDelayMs?: number
  /** The maximum delay (default 30,000). Also limits the `retryAfterMs` of an error. */
  readonly maxDelayMs?: number
  /**
   * Return true for errors that must not be retried. Errors with `final: true` are never retried. By default,
   * other errors are retried, except for STEP_REFUSED.
   */
  readonly isFinal?: (error: unknown) => boolean
}

export interface ResolvedPolicy extends Backoff {
  readonly maxAttempts: number
  readonly isFinal: ((error: unknown) => boolean) | undefined
}

export function resolvePolicy(given: RetryPolicy | undefined, maxAttempts: number): ResolvedPolicy {
  return {
    maxAttempts: given?.maxAttempts ?? maxAttempts,
    initialDelayMs: given?.initialDelayMs ?? 200,
    maxDelayMs: given?.maxDelayMs ?? 30_000,
    isFinal: given?.isFinal,
  }
}

export const retryPolicy = v.object(
  {
    maxAttempts: v.optional(count(1, 1_000_000)),
    initialDelayMs: v.optional(durationMs()),
    maxDelayMs: v.optional(durationMs()),
    isFinal: v.optional(functionOf()),
  } satisfies EntriesOf<RetryPolicy>,
  'must be an object',
)

/** Errors that a retry cannot fix: the request was refused, is invalid, or arrived out of order. */
const FINAL_CODES: ReadonlySet<string> = new Set([
  'STEP_REFUSED',
  'STEP_COMPENSATED',
  'STEP_CONFIRMED',
  'STEP_NOT_TRIED',
  'STEP_INVALID',
  'STEP_ANSWER_INVALID',
  'PAYLOAD_INVALID',
  'CONFIG_INVALID',
  'UNSUPPORTED',
  'TRANSACTION_ENDED',
  'SCHEMA_REVISION',
  'WAIT_TIMEOUT',
  'SAGA_FAILED',
  'SAGA_ID_TAKEN',
])

export function isFinal(error: unknown, policy: ResolvedPolicy): boolean {
  const { code, final } = (error ?? {}) as { code?: unknown; final?: unknown }
  return (
    final === true || (typeof code === 'string' && FINAL_CODES.has(code)) || policy.isFinal?.(error) === true
  )
}

/**
 * Returns the delay before the next attempt: the back-off or the error's `retryAfterMs`, whichever is longer,
 * but at most `maxDelayMs`.
 */
export function waitTimeoutMs(
  attempt: number,
  error: unknown,
  policy: ResolvedPolicy,
  clock: Pick<Clock, 'random'>,
): number {
  const { retryAfterMs } = retryHintsOf(error)
  const asked = typeof retryAfterMs === 'number' && retryAfterMs > 0 ? retryAfterMs : 0
  return Math.max(backoffMs(attempt, policy, clock), Math.min(asked, policy.maxDelayMs))
}

/** True if the error guarantees that the attempt had no effect. */
export function isNotApplied(error: unknown): boolean {
  return (error as { outcome?: unknown } | undefined)?.outcome === 'not-applied'
}

/** True if the participant is down or overloaded. Such failures do not count towards `maxAttempts`. */
export function isUnavailable(error: unknown): boolean {
  const { code } = (error ?? {}) as { code?: unknown }
  return retryHintsOf(error).isUnavailable === true || code === 'STORE_UNAVAILABLE'
}

/** Finds the retry hints: in `details` for STEP_UNANSWERED, and on the error itself for other errors. */
function retryHintsOf(error: unknown): { retryAfterMs?: unknown; isUnavailable?: unknown } {
  return (isHoldfastError(error, 'STEP_UNANSWERED') ? error.details : error) ?? {}
}
