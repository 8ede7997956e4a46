/** A message without a reply counts as a failed attempt from this time on, if it was published alone each time. */
const SUSPECT_AFTER = 3

/** Limit of the suspects of one partition. */
const SUSPECTS_MAX = 100

interface Suspect {
  silences: number
  /** Messages that the relay had published at the last silence. */
  relayed: number
}

export interface UnansweredPublish {
  /** The first message of the batch without a reply. */
  readonly id: string
  /** Messages in the batch. */
  readonly tried: number
  /** Messages that the relay has published so far, in all partitions. */
  readonly relayed: number
}

/**
 * Distinguishes a message to which the broker never replies, for example because it breaks the connection each time, from
 * an unavailable broker. The evidence is what happened to other messages.
 *
 * After each silence the next batch is half as large, until the message is alone. It is then a suspect: it is published
 * alone, and other messages of its partition overtake it. If others were published between two of its silences, the
 * broker was available, so the silence counts as a failed attempt. During an outage nothing is published, so nothing
 * counts, however long the outage lasts. Uses no clock and no I/O.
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

  /** Call this after a batch in which the broker has stored or refused each message. */
  answered(rows: readonly { readonly message_id: string }[]): void {
    this.#batchMax = this.#batchMax > 10_000 ? Number.POSITIVE_INFINITY : this.#batchMax * 2
    if (this.#suspects.size > 0) for (const row of rows) this.#suspects.delete(row.message_id)
  }

  /**
   * Returns what follows a silence:
   * - `pause`: try a smaller batch.
   * - `avoid`: the message was alone; publish others of the partition before it.
   * - `count`: the message is at fault, so the attempt counts.
   */
  unanswered({ id, tried, relayed }: UnansweredPublish): 'pause' | 'avoid' | 'count' {
    this.#batchMax = Math.max(1, Math.floor(tried / 2))
    if (tried > 1) return 'pause'
    const suspect = this.#suspects.get(id) ?? { silences: 0, relayed }
    const isBrokerAvailable = relayed > suspect.relayed
    suspect.silences++
    suspect.relayed = relayed
    this.#suspects.delete(id)
    this.#suspects.set(id, suspect)
    const [oldest] = this.#suspects.keys()
    if (this.#suspects.size > SUSPECTS_MAX) this.#suspects.delete(oldest as string)
    return isBrokerAvailable && suspect.silences >= SUSPECT_AFTER ? 'count' : 'avoid'
  }
}
