import * as v from 'valibot'
import { orAbort } from '../../core/abort.ts'
import { checkArguments } from '../../core/arguments.ts'
import { type Clock, systemClock } from '../../core/clock.ts'
import { HoldfastError } from '../../core/errors.ts'
import type { Logger } from '../../core/log.ts'
import {
  clock as clockOption,
  count,
  durationMs,
  type EntriesOf,
  isAtMost,
  log as logOption,
  resolveOptions,
} from '../../core/option-schemas.ts'
import type { Broker, Message, PublishResult, SubscribeOptions } from '../broker.ts'
import { checkMessage, checkSubscription, declaredTopic, otherPartitions, prefixOf } from '../check.ts'
import { publishInKeyOrder } from '../in-key-order.ts'
import { BrokerLifecycle } from '../lifecycle.ts'
import { OncePerKey } from '../once.ts'
import { partitionOfMessage } from '../partition.ts'
import { type Prepared, prepareTopics } from '../prepare-topics.ts'
import { publishInTime } from '../publish-in-time.ts'
import { neverAccepted } from '../refused.ts'
import { type LinkSubscription, subscribeOver } from '../subscription.ts'
import { observeConnection } from './connection.ts'
import { deduplicationId, writeHeaders } from './envelope.ts'
import { isMissing, NatsLink, unlessMissing } from './link.ts'
import { natsNames } from './names.ts'
import type { JetStreamLike, JetStreamManagerLike, NatsHeadersLike, NatsStreamInfo } from './nats-client.ts'
import { rewindConsumers } from './rewind.ts'

export interface NatsClient {
  /** `jetstream(connection)` of `@nats-io/jetstream`. */
  readonly jetstream: JetStreamLike
  /** `headers` of `@nats-io/transport-node`. */
  readonly headers: () => NatsHeadersLike
}

export interface NatsOptions {
  /**
   * Partitions of new topics, fixed for the life of a topic. Default 8. Publishers use the number that the topic has;
   * consumers must be given it.
   */
  readonly partitions?: number | undefined
  /** First token of each subject and prefix of each stream's name. Default `holdfast`. */
  readonly prefix?: string | undefined
  /** Time limit of one call of `publish`, in milliseconds. Default 10,000. */
  readonly publishTimeoutMs?: number | undefined
  /** Messages that are sent but not acknowledged by the stream yet. Default 256. */
  readonly inFlightMax?: number | undefined
  /** How long the server keeps a message, consumed or not. Applies to new streams. Default seven days. */
  readonly retentionMs?: number | undefined
  /** Replicas of new streams. Default 1; with 3, a stream survives the loss of a server. */
  readonly replicas?: number | undefined
  /** How long the server remembers message ids to drop duplicates. Applies to new streams. Default two minutes. */
  readonly deduplicateMs?: number | undefined
  /** The server repeats a delivery if it gets no acknowledgment within this time. Default 10,000. */
  readonly ackWaitMs?: number | undefined
  readonly clock?: Clock | undefined
  readonly log?: Logger | undefined
}

const Options = v.pipe(
  v.object({
    partitions: v.optional(count(1, 1_000), 8),
    prefix: v.optional(prefixOf(/^[A-Za-z0-9_-]{1,40}$/, 'letters, digits, - and _'), 'holdfast'),
    publishTimeoutMs: v.optional(durationMs(), 10_000),
    inFlightMax: v.optional(count(1, 10_000), 256),
    retentionMs: v.optional(durationMs(), 7 * 24 * 3_600_000),
    replicas: v.optional(count(1, 5), 1),
    deduplicateMs: v.optional(durationMs(), 120_000),
    ackWaitMs: v.optional(durationMs(), 10_000),
    clock: v.optional(clockOption, systemClock),
    log: logOption,
  } satisfies EntriesOf<NatsOptions>),
  isAtMost('deduplicateMs', 'retentionMs'),
)

export interface NatsBroker extends Broker {
  /** Creates the stream of a topic, so that groups which subscribe later receive the messages published from now on. */
  declare(options: { topic: string }): Promise<void>
}

/**
 * NATS JetStream, over the application's own connection. `close` leaves the connection open.
 *
 * Guarantee: see `Broker`. `stored` means that the stream has acknowledged the message. JetStream does not check leases,
 * so `publisher` is not used. A group that the server does not know starts at the oldest message of the stream.
 * @throws CONFIG_INVALID for invalid options
 */
export function nats(client: NatsClient, options: NatsOptions = {}): NatsBroker {
  checkArguments(
    'nats',
    (typeof client?.jetstream?.publish === 'function' && typeof client.headers === 'function') ||
      'the first argument must be { jetstream: jetstream(connection), headers }',
  )
  const {
    partitions,
    prefix,
    publishTimeoutMs,
    inFlightMax,
    retentionMs,
    replicas,
    deduplicateMs,
    ackWaitMs,
    clock,
    log,
  } = resolveOptions('nats', Options, options)
  const { jetstream, headers } = client
  const names = natsNames(prefix)
  const life = new BrokerLifecycle<LinkSubscription>('nats')
  const { connection, close } = observeConnection(jetstream, { clock, log })
  const prefetches = new Map<string, number>()
  const managers = new OncePerKey<JetStreamManagerLike>()
  /** The number of partitions of each topic, as its stream stores it. */
  const topics = new OncePerKey<number>()
  /** The topics whose consumers were checked over the present connection. */
  let checked = { lost: connection.lost, topics: new OncePerKey<void>() }
  const lastUsedMs = new Map<string, number>()

  const broker: NatsBroker = {
    name: 'nats',
    partitions,
    timeoutMs: publishTimeoutMs,

    async publish(batch, { signal }): Promise<readonly PublishResult[]> {
      life.assertOpen()
      signal.throwIfAborted()
      return life.publishing(publish(batch, signal))
    },

    async subscribe(subscription, deliver) {
      life.assertOpen()
      checkSubscription(subscription, partitions)
      const { topic } = subscription
      const prepare = async (): Promise<JetStreamManagerLike> => {
        topics.forget(topic) // the stream may have been deleted or restored since the last subscription
        const actual = await partitionsOf(topic)
        if (actual !== partitions) throw otherPartitions('nats', topic, partitions, { actual })
        return manager()
      }
      const createLink = (options: SubscribeOptions) =>
        new NatsLink(options, { jetstream, prepare, names, partitions, ackWaitMs })
      return subscribeOver(
        { options: subscription, createLink },
        { life, connection, clock, prefetches },
        deliver,
      )
    },

    async declare(options) {
      life.assertOpen()
      await partitionsOf(declaredTopic('nats.declare', options).topic)
    },

    close: () => life.close(async () => close()),
    [Symbol.asyncDispose]: () => broker.close(),
  }
  return broker

  function publish(batch: readonly Message[], caller: AbortSignal): Promise<PublishResult[]> {
    const limits = { label: connection.label, clock, timeoutMs: publishTimeoutMs }
    return publishInTime(limits, [caller, life.signal], async (signal) => {
      await connection.ready(signal)
      const { lost } = connection
      const prepared = await prepareTopics('nats', batch, prepareToPublish, signal)
      const send = async (message: Message): Promise<PublishResult> => {
        const check = checkMessage(message)
        if (check !== true) return neverAccepted('nats', check)
        const topic = prepared.get(message.topic) as Prepared<number>
        if ('failure' in topic) return topic.failure
        // The driver would send the message over its next connection, before the consumers are checked.
        if (lost.aborted) return { kind: 'unknown', error: lost.reason }
        return sendTo(topic.value, message, signal)
      }
      return publishInKeyOrder(batch, send, { inFlightMax, signal })
    })
  }

  async function prepareToPublish(topic: string): Promise<number> {
    const count = await partitionsOf(topic)
    if (checked.lost !== connection.lost) checked = { lost: connection.lost, topics: new OncePerKey() }
    const nowMs = clock.monotonic()
    if (nowMs - (lastUsedMs.get(topic) ?? nowMs) >= UNOBSERVED_MS) checked.topics.forget(topic)
    lastUsedMs.set(topic, nowMs)
    // A missing stream has no consumers, and `sendTo` reports it.
    await checked.topics.run(topic, async () =>
      rewindConsumers(await manager(), names, topic).catch(unlessMissing),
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
        return neverAccepted('nats', reason, { cause: error })
      }
      // No stream accepts the subject: the stream was deleted, or created again with another number of partitions.
      if (isMissing(error) || (error as Error).name === 'JetStreamNotEnabled') topics.forget(topic)
      checked.topics.forget(topic) // in a cluster, the stream's server can restart while the connection lasts
      return { kind: 'unknown', error }
    }
  }

  function manager(): Promise<JetStreamManagerLike> {
    return managers.run('', () => jetstream.jetstreamManager(false))
  }

  /** Returns the topic's number of partitions. Creates the stream if it does not exist; an existing one keeps its settings. */
  function partitionsOf(topic: string): Promise<number> {
    return topics.run(topic, async () => {
      const name = names.stream(topic)
      const { config } = await findOrCreate(name, topic)
      const count = names.partitionsOf(config.subjects ?? [])
      if (count !== undefined) return count
      throw new HoldfastError('CONFIG_INVALID', {
        subject: 'nats',
        problems: [`stream ${name} was not created by this adapter: its subjects differ`],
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
        duplicate_window: deduplicateMs * 1_000_000,
        num_replicas: replicas,
      })
    } catch (error) {
      // Another process has just created it with other settings.
      if ((error as { code?: number }).code !== STREAM_EXISTS) throw error
      return streams.info(name)
    }
  }
}

/** In a cluster, the stream's server may have restarted during a pause of this length, while the connection lasted. */
const UNOBSERVED_MS = 1_000

/** The API's error code for a stream that exists with other settings. */
const STREAM_EXISTS = 10058

/** True for the driver's own check of `max_payload`, and for the API's error code for a stream's `max_msg_size`. */
function isTooLarge(error: unknown): boolean {
  const { message, code } = error as { message?: string; code?: number }
  return code === 10054 || /max_payload/.test(message ?? '')
}
