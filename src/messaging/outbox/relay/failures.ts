import type { PublishResult } from '../../broker/broker.ts'
import type { RelayContext } from './relay-context.ts'
import type { ReadyRow } from './relay-statements.ts'

/** A message that the broker has not stored, and the reason. */
export interface Refusal {
  readonly row: ReadyRow
  readonly error: unknown
  /** True if the broker will never accept the message. */
  readonly isFinal?: boolean | undefined
}

/** The messages of one batch, grouped by result. Only the first failure of each key is included. */
interface ClassifiedBatch {
  readonly stored: ReadyRow[]
  /** Failed attempts, at most one per key. */
  readonly refused: Refusal[]
  /** Messages whose destination is unavailable, at most one per key. */
  readonly unavailable: Refusal[]
  /** The first message without a reply. A missing reply may mean that the broker is unavailable. */
  readonly unknown: Refusal | undefined
}

/** Groups the messages of a batch by result. Uses no clock and no I/O. */
export function classifyPublishResults(
  rows: readonly ReadyRow[],
  results: readonly PublishResult[],
): ClassifiedBatch {
  const stored: ReadyRow[] = []
  const refused: Refusal[] = []
  const unavailable: Refusal[] = []
  let unknown: Refusal | undefined
  let failedKeys: Set<string> | undefined
  for (let i = 0; i < rows.length; i++) {
    const row = rows[i] as ReadyRow
    const result = results[i]
    if (result?.kind === 'stored') {
      stored.push(row)
      continue
    }
    if (row.message_key !== null) {
      if (failedKeys?.has(row.message_key)) continue
      failedKeys ??= new Set()
      failedKeys.add(row.message_key)
    }
    if (result?.kind === 'rejected') refused.push({ row, error: result.error, isFinal: result.isFinal })
    else if (result?.kind === 'unavailable') unavailable.push({ row, error: result.error })
    else
      unknown ??= { row, error: result?.error ?? new Error('the broker returned no result for the message') }
  }
  return { stored, refused, unavailable, unknown }
}

/** A message that the broker has not stored, and the relay's next action for it. */
export interface PublishFailure extends Refusal {
  /**
   * - `wait`: retry the message. Later messages of its key wait.
   * - `aside`: retry the message. Later messages of its key overtake it.
   * - `dead-letter`: the message has used all attempts, or the broker will never accept it.
   */
  readonly fate: 'wait' | 'aside' | 'dead-letter'
  /** The number of attempts that count towards `maxAttempts` so far. */
  readonly attempts: number
  /** The pause before the next attempt. 0 for a dead letter. */
  readonly delayMs: number
}

/** Counts the failed attempt and decides whether and when the message is retried. */
export function countedFailure({ life, options }: RelayContext, refusal: Refusal): PublishFailure {
  const { row, isFinal } = refusal
  const { maxAttempts } = options.retry
  const attempts = (row.attempts ?? 0) + 1
  if (isFinal || attempts >= maxAttempts) return { ...refusal, fate: 'dead-letter', attempts, delayMs: 0 }
  // A message without a key never makes other messages wait, because it is unordered.
  const waits = row.message_key !== null && options.whileRetrying !== 'skip'
  const delayMs = Math.ceil(life.pauseMs(attempts, options.retry))
  return { ...refusal, fate: waits ? 'wait' : 'aside', attempts, delayMs }
}

/** The maximum retry delay for a message whose destination is unavailable. */
const UNAVAILABLE_MAX_MS = 10_000

/** Postpones a message without counting the attempt. The pause grows with the age of the message. */
export function unavailableFailure({ life, options, store }: RelayContext, refusal: Refusal): PublishFailure {
  const { initialDelayMs, maxDelayMs } = options.retry
  const ageMs = store.clock.now() - Number(refusal.row.published_at_ms)
  const pauseMs = Math.min(Math.max(initialDelayMs, ageMs / 4), maxDelayMs, UNAVAILABLE_MAX_MS)
  return uncountedFailure(refusal, pauseMs * (0.5 + life.clock.random() / 2))
}

/**
 * Postpones a message, so that other keys go first. The attempt is not counted, because the broker may be at
 * fault.
 */
export function uncountedFailure(refusal: Refusal, delayMs: number): PublishFailure {
  const { message_key, attempts = 0 } = refusal.row
  return { ...refusal, fate: message_key === null ? 'aside' : 'wait', attempts, delayMs: Math.ceil(delayMs) }
}
