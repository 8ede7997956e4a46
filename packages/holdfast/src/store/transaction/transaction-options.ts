import * as v from 'valibot'
import {
  abortSignal,
  durationMs,
  type EntriesOf,
  flag,
  oneOf,
  resolveOptions,
} from '../../core/validation/option-schemas.ts'
import { type RetryOptions, retryOption } from '../../core/validation/retry-option.ts'
import type { TransactionOptions } from '../store.ts'

interface TransactionLimits {
  readonly timeoutMs: number
  readonly retry: RetryOptions
  readonly signal?: AbortSignal | undefined
}

/** The most common options. `resolveTransactionOptions` skips validation for these objects. */
export const DEFAULTS: TransactionOptions = {}
export const READ_ONLY: TransactionOptions = { readOnly: true }
export const DEFAULT_LIMITS: TransactionLimits = {
  timeoutMs: 30_000,
  retry: { maxAttempts: 11, initialDelayMs: 4, maxDelayMs: 250 },
}
export const transactionRetry = retryOption({ defaults: DEFAULT_LIMITS.retry, attemptsLimit: 1_000 })
/** The options for short, high-priority statements, such as releasing a lock. */
export const URGENT = { urgent: true, timeoutMs: 10_000, retry: DEFAULT_LIMITS.retry } as const

export const ISOLATION_LEVELS = ['read-committed', 'repeatable-read', 'serializable'] as const
export const isolation = oneOf(...ISOLATION_LEVELS)

const Options = v.object({
  isolation: v.optional(isolation),
  readOnly: v.optional(flag),
  timeoutMs: v.optional(durationMs(), DEFAULT_LIMITS.timeoutMs),
  retry: transactionRetry,
  signal: v.optional(abortSignal),
  urgent: v.optional(flag),
  application: v.optional(flag),
} satisfies EntriesOf<TransactionOptions>)

/**
 * Validates the options and applies the defaults.
 * @throws CONFIG_INVALID, which lists every invalid option
 */
export function resolveTransactionOptions(given: TransactionOptions): TransactionLimits {
  if (given === DEFAULTS || given === READ_ONLY) return DEFAULT_LIMITS
  if (given === URGENT) return URGENT
  return resolveOptions('transaction', Options, given)
}
