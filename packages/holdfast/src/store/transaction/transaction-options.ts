import * as v from 'valibot'
import {
  abortSignal,
  count,
  durationMs,
  type EntriesOf,
  flag,
  oneOf,
  resolveOptions,
} from '../../core/validation/option-schemas.ts'
import type { TransactionOptions } from '../store.ts'

interface TransactionLimits {
  readonly timeoutMs: number
  readonly retries: number
  readonly signal?: AbortSignal | undefined
}

/** The most common options. `resolveTransactionOptions` skips validation for these objects. */
export const DEFAULTS: TransactionOptions = {}
export const READ_ONLY: TransactionOptions = { readOnly: true }
const DEFAULT_LIMITS: TransactionLimits = { timeoutMs: 30_000, retries: 10 }
/** The options for short, high-priority statements, such as releasing a lock. */
export const URGENT = { urgent: true, timeoutMs: 10_000, retries: DEFAULT_LIMITS.retries } as const

const ISOLATION_LEVELS = ['read-committed', 'repeatable-read', 'serializable'] as const
export const isolation = oneOf(...ISOLATION_LEVELS)

const Options = v.pipe(
  v.object({
    isolation: v.optional(isolation),
    readOnly: v.optional(flag),
    timeoutMs: v.optional(durationMs(), DEFAULT_LIMITS.timeoutMs),
    retries: v.optional(count(0, 1000), DEFAULT_LIMITS.retries),
    signal: v.optional(abortSignal),
    witness: v.optional(flag),
    urgent: v.optional(flag),
  } satisfies EntriesOf<TransactionOptions>),
  v.check(
    ({ readOnly, witness }) => !(readOnly && witness),
    'the option witness needs a transaction that can write, but readOnly is set',
  ),
)

/**
 * Validates the options and applies the defaults.
 * @throws CONFIG_INVALID, which lists every invalid option
 */
export function resolveTransactionOptions(given: TransactionOptions): TransactionLimits {
  if (given === DEFAULTS || given === READ_ONLY) return DEFAULT_LIMITS
  if (given === URGENT) return URGENT
  return resolveOptions('transaction', Options, given)
}
