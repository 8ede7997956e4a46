import * as v from 'valibot'
import type { Logger } from '../../../core/diagnostics/log.ts'
import { HoldfastError } from '../../../core/errors/errors.ts'
import { orAbort } from '../../../core/time/abort.ts'
import { type Clock, systemClock } from '../../../core/time/clock.ts'
import { checkArguments } from '../../../core/validation/arguments.ts'
import {
  clock as clockOption,
  count,
  durationMs,
  type EntriesOf,
  isAtMost,
  log as logOption,
  resolveOptions,
} from '../../../core/validation/option-schemas.ts'
import type { Broker, Message, PublishResult, SubscribeOptions } from '../broker.ts'
import { checkMessage, partitionCountMismatch, prefixSchema, resolveTopicOptions } from '../check.ts'
import { publishInKeyOrder } from '../in-key-order.ts'
import { BrokerLifecycle } from '../lifecycle.ts'
import { OncePerKey } from '../once-per-key.ts'
import { partitionOfMessage } from '../partition.ts'
import { type PreparedTopic, prepareTopics } from '../prepare-topics.ts'
import { refusedPermanently } from '../refused.ts'
import { type PublishSignals, serverBroker } from '../server-broker.ts'
import type { ServerSubscription } from '../subscription.ts'
import { observeConnection } from './connection.ts'
import { ignoreMissing, isMissing, NatsConsumer } from './consumer.ts'
import { deduplicationId, writeHeaders } from './envelope.ts'
import { natsNames } from './names.ts'
import type { JetStreamLike, JetStreamManagerLike, NatsHeadersLike, NatsStreamInfo } from './nats-client.ts'
import { rewindConsumers } from './rewind.ts'

export interface NatsClient {
  /** The result of `jetstream(connection)` from `@nats-io/jetstream`. */
  readonly jetstream: JetStreamLike
  /** The function `headers` from `@nats-io/transport-node`. */
  readonly headers: () => NatsHeadersLike
}

export interface NatsOptions {
  /**
   * The number of partitions of new topics. Default 8. For an existing topic, publishers ignore this option,
   * but consumers must set it to the topic's actual number.
   */
  readonly partitions?: number | undefined
  /** First token of each subject and prefix of each stream's name. Default `holdfast`. */
  readonly prefix?: string | undefined
  /** Time limit of one call of `publish`, in milliseconds. Default 10,000. */
  readonly publishTimeoutMs?: number | undefined
  /** The maximum number of messages that are sent but not yet acknowledged by the stream. Default 256. */
  readonly maxInFlight?: number | undefined
  /** How long the server keeps a message, consumed or not. Applies to new streams. Default seven days. */
  readonly retentionMs?: number | undefined
  /** The number of replicas of new streams. Default 1. With 3, a stream survives the loss of a server. */
  readonly replicas?: number | undefined
  /** How long a new stream remembers message ids to drop duplicates. Default two minutes. */
  readonly deduplicationRetentionMs?: number | undefined
  /** The server redelivers a message that is not acknowledged within this time. Default 10,000. */
  readonly ackTimeoutMs?: number | undefined
  readonly clock?: Clock | undefined
  readonly log?: Logger | undefined
}

const Options = v.pipe(
  v.object({
    partitions: v.optional(count(1, 1_000), 8),
    prefix: v.optional(prefixSchema(/^[A-Za-z0-9_-]{1,40}$/, 'letters, digits, - and _'), 'holdfast'),
    publishTimeoutMs: v.optional(durationMs(), 10_000),
    maxInFlight: v.optional(count(1, 10_000), 256),
    retentionMs: v.optional(durationMs(), 7 * 24 * 3_600_000),
    replicas: v.optional(count(1, 5), 1),
    deduplicationRetentionMs: v.optional(durationMs(), 120_000),
    ackTimeoutMs: v.optional(durationMs(), 10_000),
    clock: v.optional(clockOption, systemClock),
    log: logOption,
  } satisfies EntriesOf<NatsOptions>),
  isAtMost('deduplicationRetentionMs', 'retentionMs'),
)

export interface NatsBroker extends Broker {
  /** Creates the topic's stream if it does not exist. */
  declare(options: { topic: string }): Promise<void>
}

/**
 * Creates a broker for NATS JetStream. It uses the application's connection, which `close` leaves open.
 *
 * Guarantee: see `Broker`. `stored` means that the stream has acknowledged the message. JetStream does not
 * check leases, so `publisher` is not used. By default, a new group starts at the oldest message of the
 * stream.
 * @throws CONFIG_INVALID for invalid options
 */
export function natsBroker(client: NatsClient, options: NatsOptions = {}): NatsBroker {
  checkArguments(
    'nats',
    (typeof client?.jetstream?.publish === 'function' && typeof client.headers === 'function') ||
      'the first argument must be { jetstream: jetstream(connection), headers }',
  )
  const {
    partitions,
    prefix,
    publishTimeoutMs,
    maxInFlight,
    retentionMs,
    replicas,
    deduplicationRetentionMs,
    ackTimeoutMs,
    clock,
    log,
  } = resolveOptions('nats', Options, options)
  const { jetstream, headers } = client
  const names = natsNames(prefix)
  const lifecycle = new BrokerLifecycle<ServerSubscription>('nats')
  const { connection, close } = observeConnection(jetstream, { clock, log })
  const managers = new OncePerKey<JetStreamManagerLike>()
  /** Caches each topic's number of partitions, which is read from its stream. */
  const topics = new OncePerKey<number>()
  /** The topics for which `rewindConsumers` has run since the last reconnect. */
  let checked = { lost: connection.lost, topics: new OncePerKey<void>() }
  const lastUsedMs = new Map<string, number>()

  return {
    ...serverBroker({
      name: 'nats',
      partitions,
      publishTimeoutMs,
      clock,
      lifecycle,
      connection,
      publish,
      createConsumer,
      close: async () => close(),
    }),

    async declare(options) {
      lifecycle.assertOpen()
      await partitionsOf(resolveTopicOptions('nats.declare', options).topic)
    },
  }

  function createConsumer(options: SubscribeOptions): NatsConsumer {
    const { topic } = options
    const prepare = async (): Promise<JetStreamManagerLike> => {
      topics.forget(topic) // the stream may have been deleted or restored since the last subscription
      const actual = await partitionsOf(topic)
      if (actual !== partitions) throw partitionCountMismatch('nats', topic, partitions, { actual })
      return manager()
    }
    return new NatsConsumer(options, { jetstream, prepare, names, partitions, ackTimeoutMs })
  }

  async function publish(batch: readonly Message[], { signal }: PublishSignals): Promise<PublishResult[]> {
    await connection.ready(signal)
    const { lost } = connection
    const prepared = await prepareTopics('nats', batch, prepareToPublish, signal)
    const send = async (message: Message): Promise<PublishResult> => {
      const check = checkMessage(message)
      if (check !== true) return refusedPermanently('nats', check)
      const topic = prepared.get(message.topic) as PreparedTopic<number>
      if ('failure' in topic) return topic.failure
      // Do not send after the connection was lost. The driver would buffer the message and send it after
      // reconnecting, before `rewindConsumers` has checked the stream for data loss.
      if (lost.aborted) return { kind: 'unknown', error: lost.reason }
      return sendTo(topic.value, message, signal)
    }
    return publishInKeyOrder(batch, send, { maxInFlight, signal })
  }

  async function prepareToPublish(topic: string): Promise<number> {
    const count = await partitionsOf(topic)
    if (checked.lost !== connection.lost) checked = { lost: connection.lost, topics: new OncePerKey() }
    const nowMs = clock.monotonic()
    if (nowMs - (lastUsedMs.get(topic) ?? nowMs) >= RECHECK_AFTER_IDLE_MS) checked.topics.forget(topic)
    lastUsedMs.set(topic, nowMs)
    // A missing stream has no consumers to rewind. `sendTo` reports the missing stream later.
    await checked.topics.run(topic, async () =>
      rewindConsumers(await manager(), names, topic).catch(ignoreMissing),
    )
    return count
  }

  async function sendTo(count: number, message: Message, signal: AbortSignal): Promise<PublishResult> {
    const { topic, payload } = message
    try {
      const fields = headers()
      writeHeaders(fields, message)
      const sending = jetstream.publish(
        names.subject(topic, count, partitionOfMessage(message, count)),
        payload,
        {
          msgID: deduplicationId(message),
          headers: fields,
          timeout: publishTimeoutMs,
          expect: { streamName: names.stream(topic) },
        },
      )
      await orAbort(sending, signal)
      return { kind: 'stored' }
    } catch (error) {
      if (isTooLarge(error)) {
        const reason = 'it is larger than the server or the stream allows'
        return refusedPermanently('nats', reason, { cause: error })
      }
      // Reload the topic, because its stream was deleted or now has a different number of partitions.
      if (isMissing(error) || (error as Error).name === 'JetStreamNotEnabled') topics.forget(topic)
      // Check for data loss again before the next publish. In a cluster, the server that stores the stream
      // may have restarted although this connection stayed open.
      checked.topics.forget(topic)
      return { kind: 'unknown', error }
    }
  }

  function manager(): Promise<JetStreamManagerLike> {
    return managers.run('', () => jetstream.jetstreamManager(false))
  }

  /** Returns the topic's number of partitions. Creates the stream if it does not exist. */
  function partitionsOf(topic: string): Promise<number> {
    return topics.run(topic, async () => {
      const name = names.stream(topic)
      const { config } = await findOrCreate(name, topic)
      const count = names.partitionsOf(config.subjects ?? [])
      if (count !== undefined) return count
      throw new HoldfastError('CONFIG_INVALID', {
        subject: 'nats',
        problems: [
          `stream ${name} was not created by this adapter and has unexpected subjects; use a different prefix or topic`,
        ],
      })
    })
  }

  async function findOrCreate(name: string, topic: string): Promise<NatsStreamInfo> {
    const { streams } = await manager()
    try {
      return await streams.info(name)
    } catch (error) {
      if (!isMissing(error)) throw error
    }
    try {
      return await streams.add({
        name,
        description: `Holdfast topic ${JSON.stringify(topic)}`,
        subjects: [names.subjects(topic, partitions)],
        retention: 'limits',
        storage: 'file',
        discard: 'old',
        max_age: retentionMs * 1_000_000,
        duplicate_window: deduplicationRetentionMs * 1_000_000,
        num_replicas: replicas,
      })
    } catch (error) {
      // Another process may have just created the stream with different settings.
      if ((error as { code?: number }).code !== STREAM_EXISTS) throw error
      return streams.info(name)
    }
  }
}

/**
 * A topic is checked for data loss again after this idle time. In a cluster, the stream's server can restart
 * without breaking this client's connection.
 */
const RECHECK_AFTER_IDLE_MS = 1_000

/** JetStream's error code for a stream that already exists with different settings. */
const STREAM_EXISTS = 10058

/** Returns true if a message exceeded the server's `max_payload` or the stream's `max_msg_size` (10054). */
function isTooLarge(error: unknown): boolean {
  const { message, code } = error as { message?: string; code?: number }
  return code === 10054 || /max_payload/.test(message ?? '')
}
