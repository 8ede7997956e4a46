import * as v from 'valibot'
import type { Logger } from '../../../core/diagnostics/log.ts'
import { errorText } from '../../../core/errors/error-text.ts'
import { orAbort } from '../../../core/time/abort.ts'
import { type Clock, systemClock } from '../../../core/time/clock.ts'
import { checkArguments } from '../../../core/validation/arguments.ts'
import {
  clock as clockOption,
  count,
  durationMs,
  type EntriesOf,
  flag,
  isAtMost,
  ownLog,
  resolveOptions,
} from '../../../core/validation/option-schemas.ts'
import type { Broker, Message, PublishResult, SubscribeOptions } from '../broker.ts'
import { brokerLog } from '../broker-log.ts'
import { checkMessage, prefixSchema, resolveTopicOptions } from '../check.ts'
import { toWire } from '../envelope.ts'
import { publishInKeyOrder } from '../in-key-order.ts'
import { BrokerLifecycle } from '../lifecycle.ts'
import { OncePerKey, TopicCache } from '../once-per-key.ts'
import { type PreparedTopic, prepareTopics } from '../prepare-topics.ts'
import { refusedPermanently } from '../refused.ts'
import { type PublishSignals, serverBroker } from '../server-broker.ts'
import type { ServerSubscription } from '../subscription.ts'
import { destinationUnavailable, missingDestination } from '../unavailable.ts'
import { observeConnection } from './connection.ts'
import { ignoreMissing, isMissing, NatsConsumer } from './consumer.ts'
import { deduplicationId, writeHeaders } from './envelope.ts'
import { layoutOfStream, type StreamLayout, streamName, subjectOf } from './names.ts'
import type { JetStreamLike, JetStreamManagerLike, NatsHeadersLike, NatsStreamInfo } from './nats-client.ts'
import { rewindConsumers } from './rewind.ts'

export interface NatsClient {
  /** The result of `jetstream(connection)` from `@nats-io/jetstream`. */
  readonly jetstream: JetStreamLike
  /** The function `headers` from `@nats-io/transport-node`. */
  readonly headers: () => NatsHeadersLike
}

/**
 * - If a stream's subjects are exactly `X.0` to `X.n`, each subject is a partition. Running processes notice
 *   added subjects, and the keys that move can then overtake their older messages. Any other stream is one
 *   partition, which one process reads at a time.
 * - A message goes to the subject of its partition. In other streams it goes to the first subject, with the
 *   key in place of wildcards. A topic's `encode` can choose the subject.
 * - If a stream cannot have the topic's name, its special characters are encoded: `order.placed` becomes
 *   `order=2Eplaced`.
 * - Each subscription replaces the group's consumer, so that redelivery keeps the order. Publishers replace
 *   consumers whose position is beyond the end of a restored stream, so they also need permission to manage
 *   consumers.
 * - A consumer's description has its store's mark, and the start of a group with `from: 'latest'`. Do not
 *   edit it. If you delete a group's consumers, it continues at the position in its database. If you delete
 *   their stream, the group is new.
 * - The message body is the payload, and your headers are NATS headers. Holdfast adds `holdfast-id`,
 *   `holdfast-key`, `holdfast-checksum`, `holdfast-published-at`, `Nats-Msg-Id` and `Nats-Expected-Stream`. A
 *   header that NATS would reject, trim or interpret travels as JSON in `holdfast-headers`.
 */
export interface NatsOptions {
  /** Whether publishers and consumers create a missing stream. By default, they wait for it. */
  readonly createTopics?: boolean | undefined
  /** The number of partitions of new streams. Default 8. */
  readonly partitions?: number | undefined
  /** If set, the name of each stream starts with this prefix and an underscore. Default: none. */
  readonly prefix?: string | undefined
  /** The timeout for one call of `publish`, in milliseconds. Default 10,000. */
  readonly publishTimeoutMs?: number | undefined
  /** The maximum number of messages that are sent but not yet acknowledged by the stream. Default 256. */
  readonly maxInFlight?: number | undefined
  /** How long the server keeps a message, consumed or not. Applies to new streams. By default, there is no limit. */
  readonly retentionMs?: number | undefined
  /** The number of replicas of new streams. Default 1. With 3, a stream survives the loss of a server. */
  readonly replicas?: number | undefined
  /** How long a new stream remembers message ids to drop duplicates. Default two minutes. */
  readonly deduplicationRetentionMs?: number | undefined
  /** The server redelivers a message that is not acknowledged within this time. Default 10,000. */
  readonly ackTimeoutMs?: number | undefined
  /** The source of time, for tests. Default: the system's clock. */
  readonly clock?: Clock | undefined
  /** Receives warnings and errors. Default: the `log` of `holdfast()`. */
  readonly log?: Logger | undefined
}

const Options = v.pipe(
  v.object({
    createTopics: v.optional(flag, false),
    partitions: v.optional(count(1, 1_000), 8),
    prefix: v.optional(prefixSchema(/^[A-Za-z0-9_-]{1,40}$/, 'letters, digits, - and _')),
    publishTimeoutMs: v.optional(durationMs(), 10_000),
    maxInFlight: v.optional(count(1, 10_000), 256),
    retentionMs: v.optional(durationMs()),
    replicas: v.optional(count(1, 5), 1),
    deduplicationRetentionMs: v.optional(durationMs(), 120_000),
    ackTimeoutMs: v.optional(durationMs(), 10_000),
    clock: v.optional(clockOption, systemClock),
    log: ownLog,
  } satisfies EntriesOf<NatsOptions>),
  isAtMost('deduplicationRetentionMs', 'retentionMs'),
)

export interface NatsBroker extends Broker {
  /** Creates the topic's stream if it does not exist. */
  declare(options: { topic: string }): Promise<void>
}

/**
 * Creates a broker for NATS JetStream. A topic is a stream. It uses the application's connection, which
 * `close` leaves open.
 *
 * Guarantee: see `Broker`. `stored` means that the stream has acknowledged the message. JetStream does not
 * check leases, so `publisher` is not used. By default, a new group starts at the oldest message of the
 * stream.
 * @throws CONFIG_INVALID for invalid options
 * @example
 * ```ts
 * import { jetstream } from '@nats-io/jetstream'
 * import { connect, headers } from '@nats-io/transport-node'
 *
 * const connection = await connect({ servers: 'nats:4222', maxReconnectAttempts: -1, pingInterval: 10_000 })
 * const hf = holdfast(url, { broker: () => natsBroker({ jetstream: jetstream(connection), headers }) })
 * ```
 */
export function natsBroker(client: NatsClient, options: NatsOptions = {}): NatsBroker {
  checkArguments(
    'natsBroker',
    (typeof client?.jetstream?.publish === 'function' && typeof client.headers === 'function') ||
      'the first argument must be { jetstream: jetstream(connection), headers }',
  )
  const {
    createTopics,
    partitions,
    prefix,
    publishTimeoutMs,
    maxInFlight,
    retentionMs,
    replicas,
    deduplicationRetentionMs,
    ackTimeoutMs,
    clock,
    log: given,
  } = resolveOptions('natsBroker', Options, options)
  const { jetstream, headers } = client
  const streamOf = (topic: string): string => streamName(prefix === undefined ? topic : `${prefix}_${topic}`)
  const lifecycle = new BrokerLifecycle<ServerSubscription>('nats')
  const { log, logInheritance } = brokerLog(given)
  const { connection, close } = observeConnection(jetstream, { clock, log })
  const managers = new OncePerKey<JetStreamManagerLike>()
  const topics = new TopicCache<StreamLayout>(clock)
  /** The topics for which `rewindConsumers` has run since the last reconnect. */
  let checked = { lost: connection.lost, topics: new OncePerKey<void>() }
  const lastUsedMs = new Map<string, number>()

  return {
    ...logInheritance,
    ...serverBroker({
      name: 'nats',
      publishTimeoutMs,
      clock,
      lifecycle,
      connection,
      publish,
      partitionsOf: async ({ topic }) => (await reload(topic)).partitions,
      createConsumer,
      close: async () => close(),
    }),

    async declare(options) {
      lifecycle.assertOpen()
      await reload(resolveTopicOptions('broker.declare', options).topic, true)
    },
  }

  function createConsumer(options: SubscribeOptions): NatsConsumer {
    const { topic } = options
    // Reload the stream's settings, because it may have been deleted or restored since the last subscription.
    const prepare = async () => ({ layout: await reload(topic), manager: await manager() })
    return new NatsConsumer(options, { jetstream, prepare, stream: streamOf(topic), ackTimeoutMs, log })
  }

  async function publish(batch: readonly Message[], { signal }: PublishSignals): Promise<PublishResult[]> {
    await connection.ready(signal)
    const { lost } = connection
    topics.expire()
    const prepared = await prepareTopics('nats', batch, prepareToPublish, signal)
    const send = async (message: Message): Promise<PublishResult> => {
      const check = checkMessage(message)
      if (check !== true) return refusedPermanently('nats', check)
      const topic = prepared.get(message.topic) as PreparedTopic<StreamLayout>
      if ('failure' in topic) return topic.failure
      // Do not send after the connection was lost. The driver would buffer the message and send it after
      // reconnecting, before `rewindConsumers` has checked the stream for data loss.
      if (lost.aborted) return { kind: 'unknown', error: lost.reason }
      return sendTo(topic.value, message, signal)
    }
    return publishInKeyOrder(batch, send, { maxInFlight, signal })
  }

  async function prepareToPublish(topic: string): Promise<StreamLayout> {
    const layout = await layoutOf(topic, createTopics)
    if (checked.lost !== connection.lost) checked = { lost: connection.lost, topics: new OncePerKey() }
    const nowMs = clock.monotonic()
    if (nowMs - (lastUsedMs.get(topic) ?? nowMs) >= RECHECK_AFTER_IDLE_MS) checked.topics.forget(topic)
    lastUsedMs.set(topic, nowMs)
    // A missing stream has no consumers to rewind. `sendTo` reports the missing stream later.
    await checked.topics.run(topic, async () =>
      rewindConsumers(await manager(), streamOf(topic)).catch(ignoreMissing),
    )
    return layout
  }

  async function sendTo(layout: StreamLayout, message: Message, signal: AbortSignal): Promise<PublishResult> {
    const { topic } = message
    const record = toWire(message, { hasKeys: false })
    const subject = record.routingKey ?? subjectOf(layout, message)
    if (!/^[^\s.*>]+(\.[^\s.*>]+)*$/.test(subject))
      return refusedPermanently('nats', 'its subject is not valid')
    const fields = headers()
    if (!writeHeaders(fields, record.headers)) return refusedPermanently('nats', 'a header is not text')
    try {
      const sending = jetstream.publish(subject, record.value ?? '', {
        msgID: deduplicationId(message),
        headers: fields,
        timeout: publishTimeoutMs,
        expect: { streamName: streamOf(topic) },
      })
      await orAbort(sending, signal)
      return { kind: 'stored' }
    } catch (error) {
      if (isTooLarge(error)) {
        const reason = 'it is larger than the server or the stream allows'
        return refusedPermanently('nats', reason, { cause: error })
      }
      // Check for data loss again before the next publish. In a cluster, the server that stores the stream
      // may have restarted although this connection stayed open.
      checked.topics.forget(topic)
      if (!isRejected(error)) return { kind: 'unknown', error }
      topics.forget(topic)
      const destination = `subject ${subject} of stream ${streamOf(topic)}`
      const { name, message: text } = error as Error
      const reason = name === 'JetStreamNotEnabled' ? 'no stream has responded' : text
      return {
        kind: 'unavailable',
        error: destinationUnavailable(connection.label, destination, reason, { cause: error }),
      }
    }
  }

  function manager(): Promise<JetStreamManagerLike> {
    return managers.run('', () => jetstream.jetstreamManager(false))
  }

  function reload(topic: string, create = createTopics): Promise<StreamLayout> {
    topics.forget(topic)
    return layoutOf(topic, create)
  }

  function layoutOf(topic: string, create: boolean): Promise<StreamLayout> {
    return topics.run(topic, () =>
      findOrCreate(topic, create).then(layoutOfStream, (cause: Error) => {
        if (cause.name !== 'JetStreamApiError') throw cause
        throw destinationUnavailable(connection.label, `stream ${streamOf(topic)}`, errorText(cause), {
          cause,
        })
      }),
    )
  }

  async function findOrCreate(topic: string, create: boolean): Promise<NatsStreamInfo> {
    const name = streamOf(topic)
    const { streams } = await manager()
    try {
      return await streams.info(name)
    } catch (error) {
      if (!isMissing(error)) throw error
    }
    if (!create) throw missingDestination(connection.label, `stream ${name}`)
    try {
      return await streams.add({
        name,
        description: `Holdfast topic ${JSON.stringify(topic)}`,
        subjects: Array.from({ length: partitions }, (_, partition) => `${name}.${partition}`),
        retention: 'limits',
        storage: 'file',
        discard: 'old',
        max_age: (retentionMs ?? 0) * 1_000_000,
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

/** Returns true if the server has answered with an error, or no stream listens on the subject. */
function isRejected(error: unknown): boolean {
  return ['JetStreamNotEnabled', 'JetStreamApiError', 'StreamNotFoundError'].includes((error as Error).name)
}

/** Returns true if a message exceeded the server's `max_payload` or the stream's `max_msg_size` (10054). */
function isTooLarge(error: unknown): boolean {
  const { message, code } = error as { message?: string; code?: number }
  return code === 10054 || /max_payload/.test(message ?? '')
}
