import { failpoint } from '../core/failpoint.ts'
import { type NewDeadLetter, putDeadLetters } from './dead-letter.ts'
import type { Partition } from './partition.ts'
import type { RelayContext } from './relay-context.ts'
import {
  deleteMessages,
  insertPostponed,
  lockMessages,
  postponeMessages,
  toMessage,
} from './relay-statements.ts'
import type { Refusal } from './settle.ts'
import { sourceOf } from './tables.ts'

/** Interval between two warnings about refused messages: if a queue is missing, the broker refuses every message. */
const LOG_AGAIN_MS = 30_000

/** A message that the broker refused, and the decision about it. */
export interface Failure extends Refusal {
  /**
   * - `wait`: it stays the first message of its key until the next attempt.
   * - `aside`: later messages of its key overtake it.
   * - `dead-letter`: it had its last attempt, or the broker will never accept it.
   */
  readonly fate: 'wait' | 'aside' | 'dead-letter'
  /** Wait before the next attempt; 0 for a dead letter. */
  readonly delayMs: number
}

/**
 * Counts one attempt of each refused message and stores the decision about it, in one transaction.
 * @throws errors of the store; no attempt was counted then
 */
export async function recordRefusals(
  context: RelayContext,
  partition: Partition,
  refused: readonly Refusal[],
): Promise<void> {
  if (!partition.lease.isHeld()) return
  const recorded = await storeFailures(
    context,
    refused.map((refusal) => decide(context, refusal)),
  )
  await failpoint('outbox.relay.failures.recorded')
  const nowMs = context.store.clock.monotonic()
  for (const failure of recorded) follow(context, partition, failure, nowMs)
}

function decide({ life, outbox, options }: RelayContext, refusal: Refusal): Failure {
  const { row, isFinal } = refusal
  const topic = outbox.topics.get(row.topic)
  const { attemptsMax = options.retry.attemptsMax } = topic ?? {}
  const attempts = row.attempts + 1
  if (isFinal || attempts >= attemptsMax) return { ...refusal, fate: 'dead-letter', delayMs: 0 }
  // Messages without a key have no order to keep.
  const waits = row.message_key !== null && topic?.onFailure !== 'skip'
  const delayMs = Math.ceil(life.pauseMs(attempts, options.retry))
  return { ...refusal, fate: waits ? 'wait' : 'aside', delayMs }
}

/**
 * Returns the failures that were stored. Skips rows that have changed since they were read, because another relay holds
 * the partition now and has handled them.
 */
export function storeFailures(
  { store, outbox: { name } }: Pick<RelayContext, 'store'> & { readonly outbox: { readonly name: string } },
  failures: readonly Failure[],
): Promise<readonly Failure[]> {
  return store.transaction(async (tx) => {
    const found = await tx.query<{ sequence: unknown; attempts: number }>(
      lockMessages(
        store,
        name,
        failures.map(({ row }) => row),
      ),
    )
    const attempts = new Map(found.map((row) => [String(row.sequence), Number(row.attempts)]))
    const unchanged = failures.filter(({ row }) => attempts.get(String(row.sequence)) === row.attempts)
    const withFate = (fate: Failure['fate']): Failure[] => unchanged.filter((f) => f.fate === fate)
    const [waiting, aside, dead] = [withFate('wait'), withFate('aside'), withFate('dead-letter')]
    if (waiting.length > 0) {
      const places = waiting.map(({ row: { partition_no, sequence }, delayMs }) => ({
        partition_no,
        sequence,
        delayMs,
      }))
      await tx.execute(postponeMessages(store, name, places))
    }
    const leaving = [...aside, ...dead].map(({ row }) => row)
    if (leaving.length > 0) await tx.execute(deleteMessages(store, name, leaving))
    await failpoint('outbox.relay.failures.removed')
    if (aside.length > 0) await tx.execute(insertPostponed(store, name, aside))
    if (dead.length > 0)
      await putDeadLetters(
        tx,
        dead.map((failure) => toDeadLetter(sourceOf(name), failure)),
      )
    return unchanged
  })
}

function toDeadLetter(source: string, { row, error }: Failure): NewDeadLetter {
  return { source, message: toMessage(row), attempts: row.attempts + 1, error, partition: row.partition_no }
}

function follow(context: RelayContext, partition: Partition, failure: Failure, nowMs: number): void {
  const { counts, life } = context
  const { row, error, fate, delayMs } = failure
  const fields = { topic: row.topic, id: row.message_id, attempts: row.attempts + 1, error }
  if (fate === 'dead-letter') {
    counts.deadLetters++
    life.log.error('a message has become a dead letter', fields)
    return
  }
  counts.addRetry()
  const isDue = nowMs >= context.nextRefusalLogAtMs
  if (isDue) context.nextRefusalLogAtMs = nowMs + LOG_AGAIN_MS
  life.log[isDue ? 'warn' : 'debug']('the broker refused a message; retrying', {
    ...fields,
    refusals: counts.retries,
  })
  if (fate === 'wait') partition.block(row.message_key as string, nowMs + delayMs)
  else context.nextLaterAtMs = Math.min(context.nextLaterAtMs, nowMs + delayMs)
}
