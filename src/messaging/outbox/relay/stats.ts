/** The state of a relay, and its totals since it was created. */
export interface RelayStats {
  readonly owner: string
  /** The number of partitions that this relay currently holds. */
  readonly partitions: number
  /** The number of messages that the broker has stored. */
  readonly relayed: number
  /** The number of failed attempts that led to a retry. */
  readonly retries: number
  readonly deadLetters: number
  /** The number of messages that are being published, or are published but not yet deleted. */
  readonly inFlight: number
  /** The number of reads of the outbox, including `emptyReads`. */
  readonly reads: number
  /** The reads that have returned no message, such as polls. */
  readonly emptyReads: number
}

export type RelayCounts = Record<'relayed' | 'retries' | 'deadLetters' | 'reads' | 'emptyReads', number>
