import type { Throttled } from './throttle.ts'

/**
 * A message as it is sent to a broker. The payload is JSON text, unless the topic has `encode` or another
 * program has written the record. record.ts describes how a message holds bytes.
 */
export interface Message {
  /** Consumers detect duplicates by this id, which is the same in all copies of a message. */
  readonly id: string
  readonly topic: string
  /** Messages with the same key are delivered in order. Messages whose key is null are unordered. */
  readonly key: string | null
  readonly payload: string
  readonly headers: Readonly<Record<string, string>>
  /** When the message was published, according to the clock of the outbox's store. */
  readonly publishedAtMs: number
}

/** The result for one message of a batch. */
export type PublishResult =
  | { readonly kind: 'stored' }
  /**
   * The broker rejected this message, but may accept others. `isFinal` means that a retry cannot succeed, for
   * example because the message is too large. The relay then does not retry.
   */
  | { readonly kind: 'rejected'; readonly error: unknown; readonly isFinal?: boolean }
  /**
   * The message's destination cannot accept messages now, for example because the topic does not exist or a
   * partition has no leader. The relay parks the message without counting an attempt.
   */
  | { readonly kind: 'unavailable'; readonly error: unknown }
  /**
   * The message may or may not be stored, because the broker did not reply. A message also gets this result
   * if it was skipped after an earlier message with the same key failed.
   */
  | { readonly kind: 'unknown'; readonly error: unknown }

/** Identifies the publishing relay, so that a broker can reject a relay that has lost its lease. */
export interface Publisher {
  readonly scope: string
  readonly partition: string
  readonly epoch: bigint
  /**
   * The holder of the lease. The epoch alone does not identify the holder, because the store can issue the
   * same epoch twice after a restore or failover.
   */
  readonly owner: string
  readonly origin?: BatchOrigin
}

/**
 * The database server from which the relay read a batch. The store queue uses it to reject a batch that was
 * read before a failover. Other brokers can ignore it.
 */
export interface BatchOrigin {
  /** Identifies the running server process. Changes after a restart or a failover. */
  readonly serverRun: number
  /** Queries the outbox's store, and returns true if `serverRun` has not changed. */
  isCurrent(): Promise<boolean>
}

/**
 * Carries messages from relays to groups of consumers.
 *
 * Guarantee: a message with the result `stored` survives the crash of any one process and reaches every group
 * at least once. All messages of a key are in one partition of their topic, in the order of publishing.
 */
export interface Broker extends AsyncDisposable, Throttled {
  readonly name: string
  /**
   * Returns an id that distinguishes this broker from others with the same `name`. It must survive a restore and a change of
   * address, because a worker reports ROUTE_CHANGED if the id changes. A wrapper around a broker must forward it.
   */
  identify?(): Promise<string>
  /**
   * Returns the current number of partitions that the group must read. Consumers ask again every few seconds.
   * @throws DESTINATION_UNAVAILABLE if the topic does not exist
   */
  partitionsOf(options: Pick<SubscribeOptions, 'topic' | 'group'>): Promise<number>
  /** Returns the partition of a key, if the broker does not use the hash of partition.ts. */
  partitionOfKey?(key: string, partitions: number): number
  /** The adapter's timeout for `publish`. The relay abandons a call 30 seconds after this timeout. */
  readonly timeoutMs?: number
  /** Replaces the default of a consumer's option `prefetch`. */
  readonly defaultPrefetch?: number
  /**
   * Stores a batch and returns one result per message, in the order of `batch`.
   *
   * Guarantee: a message is stored only if all earlier messages of the batch with the same key are stored,
   * even if their topics differ.
   * Limit: settles within the adapter's `publishTimeoutMs`, even if the broker is unreachable. Time for which the
   * broker throttles the client does not count.
   * @throws the signal's reason if the signal is aborted before anything was sent
   * @throws an error with the outcome `not-applied`: BROKER_UNAVAILABLE, STALE_FENCE if another relay has
   * taken over, or an error that only an operator can fix, such as SCHEMA_VERSION_MISMATCH
   */
  publish(
    batch: readonly Message[],
    options: { readonly signal: AbortSignal; readonly publisher?: Publisher },
  ): Promise<readonly PublishResult[]>

  /**
   * Subscribes a group to one partition of a topic, and calls `deliver` for each message in order. At most
   * `prefetch` messages are unsettled (neither acknowledged nor released) at a time. If the subscriber
   * crashes, its unsettled messages are redelivered within seconds.
   */
  subscribe(subscription: SubscribeOptions, deliver: (delivery: Delivery) => void): Promise<Subscription>
  /**
   * Makes the broker keep messages for a group that has not subscribed yet. Only brokers that keep messages
   * per group need it.
   */
  prepareGroup?(options: Pick<SubscribeOptions, 'topic' | 'group' | 'from'>): Promise<void>
  close(): Promise<void>
}

export interface SubscribeOptions {
  /** The topic to read. */
  readonly topic: string
  /** The consumer group. Each group receives every message, and has its own position. */
  readonly group: string
  /**
   * The partition to read, counted from 0. The consumer holds a lease on the partition, so only
   * one process subscribes to it.
   */
  readonly partition: number
  /** The maximum number of deliveries that have not been settled yet. */
  readonly prefetch: number
  /** The position at which a new group starts to read. Default `earliest`. */
  readonly from?: 'earliest' | 'latest'
  /**
   * Identifies the subscriber's store. If a broker can store this value with the group's position, it rejects
   * subscribers from other stores with GROUP_TAKEN. See store-mark.ts. Default: none.
   */
  readonly storeMark?: string | undefined
  /**
   * True if the topic's `decode` function may extract a different event id from the record. See `fromWire` in
   * envelope.ts. Default false.
   */
  readonly mayDecodeId?: boolean | undefined
  /**
   * The last result of `Subscription.groupPosition` that the subscriber's store has kept. The subscription starts there if that
   * is before the broker's own position, or if the broker has none. Default: none.
   */
  readonly stored?: StoredPosition | undefined
}

/** A place between two messages of a partition. */
export interface LogPlace {
  /** The offset of the next message to read. */
  readonly offset: bigint
  /** Identifies what precedes the place, because a log that loses messages reuses their offsets. */
  readonly anchor: string | undefined
}

/** How far a group has read a partition. */
export interface GroupPosition {
  /** Identifies the log and the store's mark on it. The position means nothing if either has changed. */
  readonly log: string
  /** The place from which reading must continue. */
  readonly oldest: LogPlace
  /** All messages before this place are acknowledged, except those at the offsets in `unacknowledged`. */
  readonly next: LogPlace
  readonly unacknowledged: readonly bigint[]
}

export interface StoredPosition extends GroupPosition {
  /** The highest offset of `next` among the group's partitions. */
  readonly furthestOffset: bigint
  /** If false, the position applies only if the broker has none. */
  readonly mayRewind: boolean
}

/**
 * One delivery of a message. Settle it by calling either `ack` or `release` once. Both have no effect after
 * the subscription has ended.
 */
export interface Delivery {
  readonly message: Message
  /** True if the broker knows of an earlier delivery. If false, the message may still be a duplicate. */
  readonly redelivered: boolean
  /** True if the group has acknowledged the message before, and gets it again only because of its stored position. */
  readonly isReread?: boolean
  /** True if the broker may delete the message unless it is acknowledged soon. The consumer then moves it to its store. */
  readonly mayBeDeleted?: boolean
  /** Acknowledges the message for the group. May return before the broker has stored the acknowledgment. */
  ack(): void
  /** Leaves the message unacknowledged. The broker redelivers it only to the next subscription. */
  release(): void
}

/**
 * A group's subscription to one partition. It does not reconnect by itself, because each reconnect would add
 * copies of the unacknowledged messages to memory. If the subscription is lost, discard those messages and
 * subscribe again. The broker redelivers them.
 */
export interface Subscription {
  /** Resolves after `close`. Rejects if the connection breaks or the queue is deleted. */
  readonly done: Promise<void>
  /**
   * Returns the current position, also after `close`, or undefined if it is not known yet. Only brokers that can deliver
   * acknowledged messages again have this method. A wrapper around a subscription must forward it.
   */
  groupPosition?(): GroupPosition | undefined
  /**
   * Stops the deliveries, and resolves when the broker has received all acknowledgments. Unsettled messages
   * stay on the broker.
   */
  close(): Promise<void>
}
