/**
 * Decides whether a missing reply is the fault of one message or of the broker. A message that always breaks
 * the connection must become a dead letter, but an outage must not create dead letters.
 *
 * After each missing reply, the batch size is halved until it is one message. That message becomes a suspect:
 * from then on it is published alone, and other keys overtake it.
 *
 * A suspect's attempt counts only if the broker has stored other messages since its previous attempt. During
 * an outage the broker stores nothing, so no attempt counts.
 *
 * Uses no clock and no I/O.
 */

/** A missing reply counts as a failed attempt only if the message was sent alone at least this many times. */
const SUSPECT_AFTER = 3

/** The maximum number of messages that are remembered as possible causes of missing replies. */
const SUSPECTS_MAX = 100

/** Reduces the batch size after the broker has failed to reply. */
export interface BatchLimit {
  maxBatch: number
  readonly suspects: Map<string, Suspect>
}

interface Suspect {
  missedReplies: number
  /** The relay's total of published messages at the last attempt. If the total grows, the broker works. */
  relayed: number
}

type Identified = { readonly message_id: string }

interface UnansweredPublish {
  /** The id of the first message in the batch that got no reply. */
  readonly id: string
  /** The number of messages in the batch. */
  readonly tried: number
  /** The number of messages that the relay has published so far, in all partitions. */
  readonly relayed: number
}

/** Returns the first messages of `rows` that may be published together. */
export function limitBatch<T extends Identified>(limit: BatchLimit, rows: readonly T[]): readonly T[] {
  if (limit.suspects.size === 0) return rows.length > limit.maxBatch ? rows.slice(0, limit.maxBatch) : rows
  const suspect = rows.findIndex((row) => limit.suspects.has(row.message_id))
  const together = suspect < 0 ? rows.length : Math.max(1, suspect)
  return rows.slice(0, Math.min(together, limit.maxBatch))
}

/** Records that the broker has stored or rejected every message of a batch. Doubles the batch limit. */
export function recordAnswered(limit: BatchLimit, rows: readonly Identified[]): void {
  limit.maxBatch = limit.maxBatch > 10_000 ? Number.POSITIVE_INFINITY : limit.maxBatch * 2
  if (limit.suspects.size > 0) for (const row of rows) limit.suspects.delete(row.message_id)
}

/**
 * Records a missing reply and returns the next action:
 * - `pause`: retry with a smaller batch.
 * - `avoid`: postpone this message and publish other messages first.
 * - `count`: the message is at fault, so the attempt counts.
 */
export function recordUnanswered(limit: BatchLimit, publish: UnansweredPublish): 'pause' | 'avoid' | 'count' {
  const { id, tried, relayed } = publish
  limit.maxBatch = Math.max(1, Math.floor(tried / 2))
  if (tried > 1) return 'pause'
  const suspect = limit.suspects.get(id) ?? { missedReplies: 0, relayed }
  const isBrokerAvailable = relayed > suspect.relayed
  suspect.missedReplies++
  suspect.relayed = relayed
  limit.suspects.delete(id)
  limit.suspects.set(id, suspect)
  const [oldest] = limit.suspects.keys()
  if (limit.suspects.size > SUSPECTS_MAX) limit.suspects.delete(oldest as string)
  return isBrokerAvailable && suspect.missedReplies >= SUSPECT_AFTER ? 'count' : 'avoid'
}
