import * as v from 'valibot'
import { abortSignal, durationMs, oneOf } from '../../core/validation/option-schemas.ts'
import { type RetryOptions, retryOption } from '../../core/validation/retry-option.ts'
import type { TransactionKind } from '../engine/engine.ts'
import type { TransactionOptions } from '../store.ts'

export const DEFAULT_TIMEOUT_MS = 30_000
export const DEFAULT_RETRY: RetryOptions = { maxAttempts: 11, initialDelayMs: 4, maxDelayMs: 250 }
export const transactionRetry = retryOption({ defaults: DEFAULT_RETRY, attemptsLimit: 1_000 })

/** The options for short, high-priority statements, such as releasing a lock. */
export const URGENT = { urgent: true, timeoutMs: 10_000 } as const

export const ISOLATION_LEVELS = ['read-committed', 'repeatable-read', 'serializable'] as const
export const isolation = oneOf(...ISOLATION_LEVELS)

/** The options of the public functions that run a callback in a transaction. */
export const transactionEntries = {
  isolation: v.optional(isolation),
  timeoutMs: v.optional(durationMs()),
  retry: transactionRetry,
  signal: v.optional(abortSignal),
}

export function kindOf({ application, isSupervised, isPipelined }: TransactionOptions): TransactionKind {
  if (application) return isSupervised ? 'supervised' : 'callback'
  return isPipelined ? 'pipeline' : 'statements'
}
