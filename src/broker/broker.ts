/** A message as brokers carry it. The payload is JSON text, which `outbox.publish` has checked. */
export interface Message {
  /** Consumers drop duplicates by this id. All copies of a message have the same one. */
  readonly id: string
  readonly topic: string
  /** Messages with the same key keep their order. Messages with the key null have no order. */
  readonly key: string | null
  readonly payload: string
  readonly headers: Readonly<Record<string, string>>
  /** On the clock of the publishing store. */
  readonly publishedAtMs: number
}

/** The result for one message of a batch. */
export type PublishResult =
  | { readonly kind: 'stored' }
  /**
   * The broker does not accept this message, but may accept others. With `isFinal` it never will, for example because the
   * message is too large, and the relay does not retry.
   */
  | { readonly kind: 'refused'; readonly error: unknown; readonly isFinal?: boolean }
  /** The broker did not reply, or the message was not sent because an earlier one of its key failed. It may be stored. */
  | { readonly kind: 'unknown'; readonly error: unknown }

/** Identifies the publishing relay, so that a broker can refuse it after another relay has taken over its lease. */
export interface Publisher {
  readonly scope: string
  readonly partition: string
  readonly epoch: bigint
  /** The owner of the lease. If the store of the leases went back in time, two owners can have the same epoch. */
  readonly owner: string
  readonly origin?: BatchOrigin
}

/** The database server from which the relay has read a batch. Only a broker that may share this server needs it. */
export interface BatchOrigin {
  /** Changes when the server restarts or another server takes over. */
  readonly serverRun: number
  /** Asks the outbox's store whether its server is still in this run. */
  isCurrent(): Promise<boolean>
}

/**
 * Carries messages from relays to groups of consumers.
 *
 * Guarantee: a message with the result `stored` survives the crash of any one process and reaches every group at least
 * once. Each topic has `partitions` partitions. `partitionOf` selects the partition by key, so all messages of a key are
 * in one partition, in the order of publishing.
 */
export interface Broker extends AsyncDisposable {
  readonly name: string
  /** Fixed for the life of a topic: another number would move keys to other partitions. */
  readonly partitions: number
  /** The adapter's own time limit, if it has one. The relay abandons a call of `publish` that takes 30 seconds longer. */
  readonly timeoutMs?: number
  /**
   * Stores a batch and returns one result per message, in the order of `batch`.
   *
   * Guarantee: the stored messages of each key are a prefix of that key's messages in the batch, across topics.
   * Limit: settles within the adapter's `publishTimeoutMs`, even if the broker is gone.
   * @throws the signal's reason if it fires before anything was sent
   * @throws errors with the outcome `not-applied`: BROKER_UNAVAILABLE; STALE_FENCE if another relay has taken
   * over; errors that only an operator can fix, such as SCHEMA_REVISION
   */
  publish(
    batch: readonly Message[],
    options: { readonly signal: AbortSignal; readonly publisher?: Publisher },
  ): Promise<readonly PublishResult[]>

  /**
   * Delivers one partition of a topic to `deliver` for `group`, in order, with at most `prefetch` unsettled messages.
   * Messages that a crashed subscriber did not settle are delivered again within seconds.
   */
  subscribe(subscription: SubscribeOptions, deliver: (delivery: Delivery) => void): Promise<Subscription>
  close(): Promise<void>
}

export interface SubscribeOptions {
  readonly topic: string
  readonly group: string
  /** 0 to `partitions - 1`. The consumer holds a lease on it, so that one process at a time subscribes. */
  readonly partition: number
  readonly prefetch: number
  /** Where a group starts that the broker does not know yet. Default `earliest`. */
  readonly from?: 'earliest' | 'latest'
}

/** One delivery of a message. Settle it exactly once, with `ack` or `release`. Has no effect after the subscription ended. */
export interface Delivery {
  readonly message: Message
  /** True if the broker knows of an earlier delivery. False proves nothing. */
  readonly redelivered: boolean
  /** Reports that the group has finished with the message. May return before the broker has stored this. */
  ack(): void
  /** Returns the message unfinished. The broker delivers it to the next subscription, not to this one. */
  release(): void
}

/**
 * A subscription that is lost does not come back. Drop its unsettled messages and subscribe again: the broker then
 * delivers them once more, so the number of messages in memory stays below `prefetch`.
 */
export interface Subscription {
  /** Rejects if the subscription is lost: the connection broke, or the queue was deleted. Resolves after `close`. */
  readonly done: Promise<void>
  /** Stops the deliveries, and resolves when the broker has all acknowledgments. It keeps the unsettled messages. */
  close(): Promise<void>
}
