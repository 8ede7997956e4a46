import type { Backoff } from '../core/backoff.ts'

export interface ConsumerRetry extends Backoff {
  /** After this many failed attempts the message becomes a dead letter. */
  readonly attemptsMax: number
}

export type NextStep =
  /** Retry after a pause that grows with `failures`. */
  | { readonly kind: 'retry'; readonly failures: number }
  /** Retry because the store failed. The attempt is not counted. */
  | { readonly kind: 'store-failed'; readonly failures: number }
  | { readonly kind: 'dead-letter' }
  /** Another process holds the partition now. */
  | { readonly kind: 'lost' }

export interface HandlerFailure {
  readonly error: unknown
  /** The attempt that failed, from 1. */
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

/** Returns what follows a failed attempt. Uses no clock and no I/O. */
export function nextStep({ error, attempt, storeFailures }: HandlerFailure, attemptsMax: number): NextStep {
  const code = codeOf(error)
  if (code === 'STALE_EPOCH') return { kind: 'lost' }
  if (isStoreFailure(error)) return { kind: 'store-failed', failures: storeFailures }
  if (code === 'MESSAGE_INVALID' || attempt >= attemptsMax) return { kind: 'dead-letter' }
  return { kind: 'retry', failures: attempt }
}

/**
 * Returns whether the store failed, and not the handler. After an unknown COMMIT the message is handled again: the effect
 * row shows whether the first attempt was committed.
 */
export function isStoreFailure(error: unknown): boolean {
  return STORE_FAILURES.has(codeOf(error))
}

function codeOf(error: unknown): unknown {
  return (error as { readonly code?: unknown } | undefined)?.code
}
