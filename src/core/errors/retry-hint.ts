import { isHoldfastError } from './errors.ts'

/**
 * The properties with which your error controls the retry of its job, step or event handler. Holdfast ignores a
 * misspelled property, so let the compiler check them.
 * @example
 * ```ts
 * import type { RetryHints } from 'holdfast'
 *
 * throw Object.assign(new Error('too many requests'), { retryAfterMs: 60_000 } satisfies RetryHints)
 * ```
 */
export interface RetryHints {
  /** If true, the work is not retried, because another attempt cannot succeed. */
  readonly final?: boolean | undefined
  /** If true, the attempt does not count towards `maxAttempts`, because a service that it needs is down. */
  readonly isUnavailable?: boolean | undefined
  /** The shortest delay before the next attempt, in milliseconds, or the date at which it ends. */
  readonly retryAfterMs?: number | Date | undefined
}

/**
 * Returns what an error says about its retry. Jobs, steps, handlers and participants all use this function.
 * A lock engine that is down counts as an unavailable service, but only for `acquire`, because a release fails
 * after the work under the lock has run.
 */
export function retryHintOf(error: unknown): 'final' | 'unavailable' | undefined {
  const { final, isUnavailable }: RetryHints = Object(error)
  if (final === true) return 'final'
  const lacksLock = isHoldfastError(error, 'LOCK_ENGINE_UNAVAILABLE') && error.details?.action === 'acquire'
  return isUnavailable === true || lacksLock ? 'unavailable' : undefined
}
