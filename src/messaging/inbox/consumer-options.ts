import * as v from 'valibot'
import type { Log } from '../../core/diagnostics/log.ts'
import type { Check } from '../../core/validation/arguments.ts'
import {
  count,
  durationMs,
  type EntriesOf,
  lifetimeMs,
  oneOf,
  privateOption,
} from '../../core/validation/option-schemas.ts'
import { RECORD_RETENTION_MS } from '../../primitives/idempotency/expiry.ts'
import type { Isolation } from '../../store/sql/dialect.ts'
import type { BegunTransaction, Transaction } from '../../store/store.ts'
import { isolation } from '../../store/transaction/transaction-options.ts'
import type { Broker, Message } from '../broker/broker.ts'
import { escapePart } from '../consumer-id.ts'
import type { ReceivedMessage } from './received-message.ts'
import { type ConsumerRetry, consumerRetryOption } from './retry-policy.ts'

export interface HandlerContext {
  /**
   * Aborts if the attempt exceeds `handlerTimeoutMs`, if the worker loses its lease, or if a stop has waited
   * for `drainTimeoutMs`. The transaction then rolls back, even if the handler ignores the signal. Pass it to
   * your calls, so that they end too.
   */
  readonly signal: AbortSignal
  /** The number of this attempt, starting at 1. Only failures that this message caused are counted. */
  readonly attempt: number
}

/** The result of a handler that has called no code of the application, so that the message has overtaken nothing. */
export const IGNORED = Symbol('ignored')

/**
 * Handles one message in one transaction. The same transaction marks the message as handled, so everything
 * that you write or publish through `tx` takes effect only once.
 */
export type Handler = (
  tx: BegunTransaction,
  message: ReceivedMessage,
  context: HandlerContext,
) => Promise<unknown>

/** Handles several messages in one transaction. Messages of one key are in order. */
export type BatchHandler = (
  tx: BegunTransaction,
  messages: readonly ReceivedMessage[],
  context: HandlerContext,
) => Promise<unknown>

/** The options that tune a consumer. */
export interface ConsumerOptions {
  /**
   * The maximum number of this consumer's handlers that run at once in this process. Each needs a connection,
   * so a smaller pool lowers that number. Default 16.
   */
  readonly concurrencyPerWorker?: number | undefined
  /**
   * The maximum number of events that this process keeps in memory for each partition, including those that
   * are being handled. Default 256, or 32 on RabbitMQ.
   *
   * Except on RabbitMQ, prefetching also stops at about 8 MiB. On RabbitMQ, only this number limits the
   * memory, and you may lower it only while the queue is empty.
   */
  readonly prefetch?: number | undefined
  /**
   * How an event is retried if its handler throws. After the last attempt, the event becomes a dead letter.
   * Default: 100 attempts in about five hours, with delays that grow from about 100 ms to 5 minutes.
   *
   * As in a job, an error with `final: true` is not retried, and an error with `isUnavailable: true` does not
   * count towards `maxAttempts`.
   */
  readonly retry?: Partial<ConsumerRetry> | undefined
  /**
   * What happens to the later events of a key while one event is being retried. With `block` (the default),
   * they wait, which keeps their order. With `skip`, they are handled first, and the failing event is still
   * retried.
   */
  readonly whileRetrying?: 'block' | 'skip' | undefined
  /** The isolation level of the handler's transaction. Default: the store's level. */
  readonly isolation?: Isolation | undefined
  /**
   * The timeout for one attempt, including its retries after a deadlock. After it, the transaction rolls
   * back, and the event is retried. Default 30,000.
   */
  readonly handlerTimeoutMs?: number | undefined
  /**
   * How often the consumer checks for dead letters that an operator wants to retry. Pass 0 to disable the
   * checks. Default 5,000.
   * @internal
   */
  readonly deadLetterPollIntervalMs?: number | undefined
  /**
   * How long the consumer remembers a handled event, on the store's clock. A duplicate that arrives later is
   * handled again. Default: 7 days.
   *
   * On Kafka and NATS, a consumer stores its position about once a second. If it is killed and then stays
   * down for longer than this time, the events of its last second can take effect again.
   */
  readonly retentionMs?: number | undefined
  /**
   * Where a new consumer begins. With `earliest` (the default), it first handles all events that the topic
   * has retained. With `latest`, it handles only new events. A consumer that has run before always continues
   * where it has stopped.
   */
  readonly from?: 'earliest' | 'latest' | undefined
}

export const ConsumerOptions = v.object({
  concurrencyPerWorker: v.optional(count(1, 10_000), 16),
  prefetch: v.optional(count(1, 65_535)),
  retry: consumerRetryOption,
  whileRetrying: v.optional(oneOf('block', 'skip'), 'block'),
  isolation: v.optional(isolation),
  handlerTimeoutMs: v.optional(durationMs(), 30_000),
  deadLetterPollIntervalMs: privateOption(v.optional(durationMs({ min: 0 }), 5_000)),
  retentionMs: v.optional(lifetimeMs, RECORD_RETENTION_MS),
  from: v.optional(oneOf('earliest', 'latest'), 'earliest'),
} satisfies EntriesOf<ConsumerOptions>)

/** The name of a consumer's lease scope contains both its group and its topic, and is limited to 200 characters. */
export function fitsWithTopic(group: string, topic: string): Check {
  return (
    escapePart(group + topic).length <= 180 ||
    'the names of the consumer and the topic must have at most 180 characters together, where / and % count as three'
  )
}

/** The work of a consumer. It has either `handler` or `batchHandler`. */
export interface ConsumerDefinition extends v.InferOutput<typeof ConsumerOptions> {
  readonly topic: string
  /** Processes of one group share the messages. Each message takes effect once per group. */
  readonly group: string
  readonly handler?: Handler | undefined
  readonly batchHandler?: BatchHandler | undefined
  /** The maximum number of messages in one transaction. It is 1 without `batchHandler`. */
  readonly maxBatchSize: number
  /** The maximum size of a payload in UTF-8 bytes. Larger messages become dead letters. */
  readonly maxPayloadBytes: number
  /** If true, the handler receives the payload as text, which need not be JSON. */
  readonly isRaw?: boolean | undefined
  /** Runs in the transaction that stores a dead letter. */
  readonly onDeadLetter?: ((tx: Transaction, group: string, message: Message) => Promise<void>) | undefined
  /**
   * Passes the message to another service before the handler's transaction begins, so that the call holds
   * neither a connection nor SQLite's write lock. The service must detect duplicates, and the function must
   * enforce its own timeout. Its errors are treated like errors of the handler.
   */
  readonly forward?: ((message: ReceivedMessage, signal: AbortSignal) => Promise<void>) | undefined
}

export const CONSUMER_TTL_MS = 10_000
export const DEFAULT_PREFETCH = 256

/** A consumer's definition, together with the settings of the process that runs it. */
export interface ResolvedConsumer extends ConsumerDefinition {
  readonly broker: Broker
  /**
   * True if other stores can reach the broker. The consumer then records on the broker which store owns its
   * position (broker/store-mark.ts).
   */
  readonly isBrokerShared?: boolean | undefined
  /** While this returns false, the consumer does not poll for an operator's requests. A drain looks for them itself. */
  readonly mayHaveRequests?: (() => boolean) | undefined
  readonly prefetch: number
  /** The partitions of a killed process are taken over after this time. */
  readonly ttlMs: number
  /** The name under which this process holds its leases, from `uniqueOwner`. */
  readonly owner: string
  readonly log: Log
}
