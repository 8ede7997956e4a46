/**
 * How often a message must get no reply, in a batch of its own, before its attempts start to count towards
 * `attemptsMax`.
 */
const SUSPECT_AFTER = 3

/** The maximum number of messages that are remembered as possible causes of missing replies. */
const SUSPECTS_MAX = 100

interface Suspect {
  missedReplies: number
  /** How many messages the relay had published in total when this message last got no reply. */
  relayed: number
}

interface UnansweredPublish {
  /** The id of the first message in the batch that got no reply. */
  readonly id: string
  /** The number of messages in the batch. */
  readonly tried: number
  /** The number of messages that the relay has published so far, in all partitions. */
  readonly relayed: number
}

/**
 * Decides whether a missing reply is the fault of one message or of the broker. A message that always breaks
 * the connection must become a dead letter, but an outage must not create dead letters.
 *
 * After each missing reply, the batch size is halved until it is one message. That message becomes a suspect:
 * from then on it is published alone, and other keys overtake it.
 *
 * If other messages were published between two unanswered attempts of a suspect, the broker was available, so
 * the attempt counts. During an outage nothing is published, so no attempt counts.
 *
 * Uses no clock and no I/O.
 */
export class UnansweredPublishes {
  #batchMax = Number.POSITIVE_INFINITY
  readonly #suspects = new Map<string, Suspect>()

  /** Returns the first messages of `rows` that may be published together. */
  limit<T extends { readonly message_id: string }>(rows: readonly T[]): readonly T[] {
    if (this.#suspects.size === 0) return rows.length > this.#batchMax ? rows.slice(0, this.#batchMax) : rows
    const suspect = rows.findIndex((row) => this.#suspects.has(row.message_id))
    const together = suspect < 0 ? rows.length : Math.max(1, suspect)
    return rows.slice(0, Math.min(together, this.#batchMax))
  }

  /** Records that the broker has stored or refused every message of a batch. Doubles the batch limit. */
  answered(rows: readonly { readonly message_id: string }[]): void {
    this.#batchMax = this.#batchMax > 10_000 ? Number.POSITIVE_INFINITY : this.#batchMax * 2
    if (this.#suspects.size > 0) for (const row of rows) this.#suspects.delete(row.message_id)
  }

  /**
   * Records a missing reply and returns the next action:
   * - `pause`: retry with a smaller batch.
   * - `avoid`: postpone this message and publish other messages first.
   * - `count`: the message is at fault, so the attempt counts.
   */
  unanswered({ id, tried, relayed }: UnansweredPublish): 'pause' | 'avoid' | 'count' {
    this.#batchMax = Math.max(1, Math.floor(tried / 2))
    if (tried > 1) return 'pause'
    const suspect = this.#suspects.get(id) ?? { missedReplies: 0, relayed }
    const isBrokerAvailable = relayed > suspect.relayed
    suspect.missedReplies++
    suspect.relayed = relayed
    this.#suspects.delete(id)
    this.#suspects.set(id, suspect)
    const [oldest] = this.#suspects.keys()
    if (this.#suspects.size > SUSPECTS_MAX) this.#suspects.delete(oldest as string)
    return isBrokerAvailable && suspect.missedReplies >= SUSPECT_AFTER ? 'count' : 'avoid'
  }
}
